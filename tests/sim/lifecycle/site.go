package lifecycle

import (
	"fmt"
	"log/slog"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
)

// recoveryLimit is how long after the last fault the store must be healthy. The longest wait that the manual names, for
// a new member's first comparison, is five minutes.
const recoveryLimit = 7 * minute

// Recorder gets what happens in a life. Its methods are called concurrently.
type Recorder interface {
	Note(format string, args ...any)
	Count(name string)
	// Log returns the handler for a member's log.
	Log(member string) slog.Handler
}

// Failure is the first broken promise of a life.
type Failure struct {
	Kind   string // the same for failures of one sort
	Detail string
	Step   int // the position of the last step that had begun
}

// Result is the outcome of a life.
type Result struct {
	Failure *Failure // nil if the life has passed
	// DiskFailed is true if a disk operation has failed, after which a store may leave goroutines behind.
	DiskFailed bool
}

// site is the orchestrator, with everything that it runs.
type site struct {
	settings
	Recorder
	dice        *dice // of the present step
	machines    []*machine
	peers       string // Config.Peers for the next start
	serial      int    // the number of the newest pod or address
	agenda      []task
	remote      *remote
	branched    bool      // an overlap, or a restore or recovery by hand, has happened since the last audit
	overlaps    bool      // two single stores may be running
	interrupted bool      // a process has ended without a clean stop since all were healthy
	isHealthy   bool      // at the latest tick
	verified    time.Time // when the archive was last restored to check it
	mishaps     mishaps
	helps       int // by a person, since all were healthy

	// Processes use the fields below, too.
	began      time.Time
	noise      *dice // for choices whose order depends on the order of goroutines
	net        *network
	provider   *provider
	ledger     *ledger
	traps      traps
	processes  roster
	jobs       sync.WaitGroup
	faultsEnd  deadline
	diskFailed atomic.Bool
	position   atomic.Int64 // of the present step
	failure    atomic.Pointer[Failure]
}

// task is something that the orchestrator does later, whichever step it is taking then.
type task struct {
	at time.Time
	do func()
}

// Live runs the life with the steps at the given positions, or with all if steps is nil.
func (p *Plan) Live(steps []int, to Recorder) Result {
	s := &site{
		settings: p.settings,
		Recorder: to,
		began:    time.Now(),
		noise:    newDice(^p.seed),
		net:      newNetwork(p.netDelay),
	}
	s.provider = &provider{bucketSettings: p.bucket, dice: s.noise}
	s.ledger = newLedger(s)
	s.Count(CountLives)
	done := make(chan struct{})
	go func() { // a failure ends this goroutine
		defer close(done)
		for i, step := range p.steps {
			s.position.Store(int64(i))
			if steps == nil || slices.Contains(steps, i) || step.kind == firstDeploy {
				s.take(i, step)
			}
		}
		s.dice = newDice(p.seed + 1)
		s.windUp()
	}()
	<-done
	failure := s.failure.Load()
	s.tearDown()
	return Result{failure, s.diskFailed.Load()}
}

func (s *site) take(position int, step step) {
	if !step.fits(&s.settings) { // scaling has changed the shape
		return
	}
	s.dice = newDice(step.seed)
	if step.planned {
		s.settle()
	}
	s.Note("step %d: %s", position, step.name)
	s.Count(stepPrefix + step.name)
	step.do(s)
}

// windUp ends the faults. The store must then serve, let its keys expire, stop without an error, and leave every write
// in the archive.
func (s *site) windUp() {
	s.Note("the faults end")
	s.traps.disarm()
	s.outlastFaults()
	s.settle()
	s.await("a write", func() bool { return s.ledger.write(pick(s.dice, s.machines...).process, s.dice, 0) })
	s.await("a write of the client", func() bool { return s.remote == nil || s.remote.write() })
	s.ledger.noTTLs.Store(true)
	s.await("the end of keys with a TTL", func() bool { return s.ledger.expired(pick(s.dice, s.machines...).process) })
	s.settle()
	all := slices.Clone(s.machines)
	if !s.stopTogether(shutdown) {
		s.abort("Shutdown fails without a fault", "%s", describe(all))
	}
}

func (s *site) tearDown() {
	s.traps.disarm()
	s.stopClient()
	for _, p := range s.processes.running() {
		p.end(killed, nil)
	}
	s.net.Heal()
	s.jobs.Wait()
}

// fail records a failure, unless there has been one. The steps end at their next tick.
func (s *site) fail(kind, format string, args ...any) {
	f := failed(kind, format, args...)
	f.Step = int(s.position.Load())
	if s.failure.CompareAndSwap(nil, f) {
		s.Recorder.Note("%s", kind)
	}
}

// Note adds a line to the history, which ends with the first failure.
func (s *site) Note(format string, args ...any) {
	if s.failure.Load() == nil {
		s.Recorder.Note(format, args...)
	}
}

// abort is fail for the goroutine of the steps. It does not return.
func (s *site) abort(kind, format string, args ...any) {
	s.fail(kind, format, args...)
	runtime.Goexit()
}

func (s *site) later(d time.Duration, do func()) {
	s.agenda = append(s.agenda, task{time.Now().Add(d), do})
}

// tick lets d pass, and then does the orchestrator's work.
func (s *site) tick(d time.Duration) {
	time.Sleep(d)
	if s.failure.Load() != nil {
		runtime.Goexit()
	}
	s.observe()
	agenda := s.agenda
	s.agenda = nil
	for _, t := range agenda {
		if time.Now().Before(t.at) {
			s.agenda = append(s.agenda, t)
		} else {
			t.do()
		}
	}
	for _, m := range s.machines {
		if m.process == nil && !m.held && !time.Now().Before(m.due) {
			s.start(m)
		}
	}
	wasHealthy := s.isHealthy
	if s.isHealthy = s.healthy() && !s.overlaps; s.isHealthy {
		s.relyOnVerdict(wasHealthy)
	}
}

// wait lets d pass. Its ticks are rarer if that is long, because each costs CPU time.
func (s *site) wait(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		s.tick(min(time.Until(end), 200*ms+d/300))
	}
}

// await fails unless done becomes true soon after the last fault, with no other help than person.go allows.
func (s *site) await(what string, done func() bool) {
	for began := time.Now(); ; {
		quiet := min(time.Since(began), -s.faultsEnd.left())
		s.tick(150*ms + max(quiet, 0)/50)
		if done() {
			return
		}
		if s.callPerson(quiet) {
			began = time.Now()
		} else if quiet > recoveryLimit {
			s.abort("stuck: "+s.complaint(), "waited %v in vain for %s:%s", recoveryLimit, what, describe(s.machines))
		}
	}
}

// healthy reports whether "replkv check" would succeed, for exactly the machines that exist.
func (s *site) healthy() bool {
	return len(s.machines) > 0 && !slices.ContainsFunc(s.machines, func(m *machine) bool {
		seen := &m.volume.seen
		return !m.serves() || seen.Health.State != replkv.Healthy || len(seen.Members) != len(s.machines) || seen.Lineage != s.machines[0].volume.seen.Lineage
	})
}

// settle waits until all members are healthy and ready, and then judges the store and its archive.
func (s *site) settle() {
	began := time.Now()
	s.await("health", func() bool {
		return s.healthy() && !slices.ContainsFunc(s.machines, func(m *machine) bool { return !m.ready() }) && s.audit()
	})
	s.branched = false
	if time.Since(began) > second {
		s.Note("all are healthy")
	}
	if time.Since(s.verified) > 2*second {
		s.checkArchive()
	}
}

// audit judges the data that a member serves, and reports whether it could read it.
func (s *site) audit() bool {
	m := pick(s.dice, s.machines...)
	return m.serves() && s.ledger.audit(m.process)
}

func describe(machines []*machine) string {
	var b strings.Builder
	for _, m := range machines {
		fmt.Fprintf(&b, "\n\t%s: %s", m.id, m.trouble())
		if seen := &m.volume.seen; m.serves() {
			fmt.Fprintf(&b, " (%s of lineage %.2x, voters %v of %d members, may vote %v, ready %v)",
				seen.Role, seen.Lineage, votersOf(seen), len(seen.Members), seen.MayVote, m.ready())
		}
	}
	return b.String()
}

var particulars = regexp.MustCompile(`\S*\d\S*`)

// complaint describes why the store is not healthy, without names and numbers.
func (s *site) complaint() string {
	var all []string
	for _, m := range s.machines {
		if !m.serves() || m.volume.seen.Health.State != replkv.Healthy {
			all = append(all, fmt.Sprintf("%.80s", particulars.ReplaceAllString(m.trouble(), "_")))
		}
	}
	if all == nil {
		return "although all members are healthy"
	}
	return slices.Min(all)
}

// deadline is the latest of several times. It is safe for concurrent use.
type deadline struct {
	mu  sync.Mutex // protects the field below
	end time.Time
}

func (d *deadline) extend(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if end := time.Now().Add(by); end.After(d.end) {
		d.end = end
	}
}

// left is negative once the deadline has passed.
func (d *deadline) left() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(time.Until(d.end), -day)
}
