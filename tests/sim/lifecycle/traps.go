package lifecycle

import (
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/store/disk/faultfs"
)

// A trap harms a process at an event, or soon after it. A fault at a random time would miss most of the moments in which
// a store changes its role or its data.
type trap struct {
	moment
	skips  int // so many events pass first
	times  int // how often it springs
	spring func(p *process, when string)
}

// moment is a kind of event. An event is a start, a request to the bucket, or a line of a process's log.
type moment struct {
	events  *regexp.Regexp
	most    int // events to skip
	cluster bool
}

var (
	atStart     = moment{regexp.MustCompile(`^start`), 3, false}
	atBootstrap = moment{regexp.MustCompile(`^log: (bootstrapped|new leader)`), 3, true}
	moments     = []moment{
		atStart,
		atStart,
		{regexp.MustCompile(`^(put|get|list|delete) `), 25, false},
		{regexp.MustCompile(`^(put|delete) timelines/|^(put|delete) .*\.base`), 4, false},
		{regexp.MustCompile(`^get .*(/log/|\.base)|^log: restored`), 3, false},
		{regexp.MustCompile(`^log: `), 25, false},
		atBootstrap,
		{regexp.MustCompile(`^log: (joined the cluster|member admitted|receiving the state|snapshot installed)`), 3, true},
		{regexp.MustCompile(`^log: (members changed|new leader)`), 8, true},
	}
)

// traps has the traps that wait for their events. It is safe for concurrent use.
type traps struct {
	round atomic.Int64 // rises with each disarm

	mu  sync.Mutex // protects the field below, and the counters of the traps
	set []*trap
}

// disarm removes all traps, also those that have seen their event and are waiting to strike.
func (t *traps) disarm() {
	t.round.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set = nil
}

// setTrap makes a trap wait for an event.
func (s *site) setTrap(at moment, spring func(p *process, when string)) {
	t := &trap{
		moment: at,
		skips:  s.dice.intN(at.most),
		times:  pick(s.dice, 1, 1, 2, 4),
		spring: spring,
	}
	s.traps.mu.Lock()
	defer s.traps.mu.Unlock()
	s.traps.set = append(s.traps.set, t)
}

func (s *site) anyMoment() moment {
	return pick(s.dice, slices.DeleteFunc(slices.Clone(moments), func(m moment) bool { return m.cluster && !s.clustered() })...)
}

// notice is called for each event of a process.
func (s *site) notice(p *process, event string) {
	if t := s.traps.due(event, s.noise); t != nil && !p.dead() {
		t.spring(p, fmt.Sprintf("%s: %.60s", p.id, event))
	}
}

// due returns the trap that an event springs, or nil.
func (t *traps) due(event string, d *dice) *trap {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, one := range t.set {
		if !one.events.MatchString(event) {
			continue
		}
		if one.skips--; one.skips >= 0 {
			continue
		}
		one.skips = d.intN(2)
		if one.times--; one.times == 0 {
			t.set = slices.Delete(t.set, i, i+1)
		}
		return one
	}
	return nil
}

func (s *site) setKillTrap() { s.killAt(s.anyMoment()) }

// killAt ends the process that has the event, or another one, or all. It does so at once, or some disk operations, round
// trips or seconds later.
func (s *site) killAt(at moment) {
	f, round := pick(s.dice, killed, unplugged, destroyed, destroyed), s.traps.round.Load()
	victims := pick(s.dice, itself, itself, itself, itself, s.anyProcess, s.allProcesses)
	strike := func(p *process, when string) {
		for _, victim := range victims(p) {
			if s.traps.round.Load() == round && victim.end(f, nil) {
				s.Note("%s %s, %s", victim.id, f, when)
				s.Count(countTraps)
				s.faultsEnd.extend(0)
			}
		}
	}
	s.setTrap(at, func(p *process, event string) {
		delay := pick(s.noise, spread(s.noise, s.netDelay, 30*s.netDelay), spread(s.noise, 10*ms, 3*second))
		switch ops := spread(s.noise, 1, 150); s.noise.intN(5) {
		case 0:
			strike(p, "at "+event)
		case 1:
			p.light(ops, 1, changesDisk, func(op faultfs.Op) bool {
				strike(p, fmt.Sprintf("before it changes %s, after %s", op.Path, event))
				return false
			})
		default:
			time.AfterFunc(delay, func() { strike(p, fmt.Sprintf("%v after %s", delay.Round(ms/10), event)) })
		}
	})
}

func itself(p *process) []*process { return []*process{p} }

func (s *site) allProcesses(*process) []*process { return s.processes.running() }

func (s *site) anyProcess(*process) []*process {
	all := shuffled(s.noise, s.processes.running())
	return all[:min(len(all), 1)]
}

func changesDisk(op faultfs.Op) bool { return op.Is(faultfs.Mutating, "") }

// setDiskTrap fails one or a few disk operations of the process that has the event. Half of these traps wait for a start,
// which is when a store reads the most.
func (s *site) setDiskTrap() {
	round := s.traps.round.Load()
	s.setTrap(pick(s.dice, atStart, s.anyMoment()), func(p *process, event string) {
		p.light(spread(s.noise, 1, 100), pick(s.noise, 1, 1, 1, 3), mayFail, func(op faultfs.Op) bool {
			if s.traps.round.Load() != round {
				return false
			}
			s.Note("%s gets EIO for %s, after %s", p.id, op.Path, event)
			s.faultsEnd.extend(0)
			return true
		})
	})
}

// fuse counts a process's disk operations down to those that a trap waits for.
type fuse struct {
	left   atomic.Int64
	length int64
	counts func(faultfs.Op) bool
	fire   func(faultfs.Op) (fails bool)
}

// light calls fire before length operations in a row, from the n-th one for which counts is true.
func (p *process) light(n, length int, counts, fire func(faultfs.Op) bool) {
	f := &fuse{
		length: int64(length),
		counts: counts,
		fire:   fire,
	}
	f.left.Store(int64(n))
	p.fuse.Store(f)
}

// burn reports whether an operation fails. f may be nil.
func (f *fuse) burn(op faultfs.Op) bool {
	if f == nil || !f.counts(op) {
		return false
	}
	left := f.left.Add(-1)
	return left <= 0 && left > -f.length && f.fire(op)
}
