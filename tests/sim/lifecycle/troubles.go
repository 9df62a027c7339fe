package lifecycle

import (
	"cmp"
	"time"
)

// This file has the faults that last for a while, and end by themselves.

// soon begins a fault a little later, in the middle of the next deed.
func (s *site) soon(begin func()) {
	d, delay := s.dice.fork(), spread(s.dice, 10*ms, 15*second)
	s.faultsEnd.extend(delay + second)
	s.later(delay, func() {
		if present := s.dice; len(s.machines) > 0 {
			s.dice = d
			begin()
			s.dice = present
		}
	})
}

func (s *site) breakBucket() {
	begin := func() {
		d, whom := pick(s.dice, spread(s.dice, second, 30*second), spread(s.dice, 30*second, 2*minute)), "everyone"
		o := outage{
			symptom: pick(s.dice, refuses, crawls, hangs, losesAnswers, flickers),
			verb:    pick(s.dice, "", "", "", "", "put", "get", "list", "delete"),
		}
		switch n := s.dice.intN(10); {
		case n < 2 && len(s.machines) > 0:
			o.only = s.victim()
			whom = o.only.id
		case n < 4:
			o.before, whom = time.Now(), "the running processes"
		}
		s.Note("the bucket %s %s requests of %s for %v", o.symptom, cmp.Or(o.verb, "all"), whom, d.Round(second))
		s.beginOutage(o, d)
	}
	if s.dice.percent(50) {
		begin()
	} else {
		s.soon(begin)
	}
	if s.dice.percent(30) { // each start or election would distract the verdict from a long lag
		s.outlastFaults()
	}
}

// outlastFaults keeps the deployment running as it is until the faults have ended.
func (s *site) outlastFaults() {
	for s.faultsEnd.left() > 0 { // another may begin meanwhile
		s.wait(s.faultsEnd.left())
	}
}

func (s *site) partition() {
	s.soon(func() {
		m, other, d := s.victim(), pick(s.dice, s.machines...), spread(s.dice, second, 70*second)
		s.mishaps.cuts.extend(d)
		m.away, other.away = true, true
		if other == m || s.dice.percent(60) {
			s.Note("%s is cut off for %v", m.id, d.Round(second))
			s.isolate(m.host, d)
			return
		}
		s.Note("nothing from %s reaches %s for %v", m.id, other.id, d.Round(second))
		s.faultsEnd.extend(d)
		s.net.cut(m.host, other.host, d)
	})
}

// fillDisk lets other programs fill the disk of one machine, or of all.
func (s *site) fillDisk() {
	s.soon(func() {
		d, room := spread(s.dice, 3*second, 2*minute), pick[uint64](s.dice, 0, 0, 256<<10, 2<<20)
		s.faultsEnd.extend(d)
		for _, m := range pick(s.dice, []*machine{s.victim()}, []*machine{s.victim()}, s.machines) {
			s.Note("the disk of %s has %d KiB free for %v", m.id, room>>10, d.Round(second))
			m.volume.room.Store(room)
			m.volume.full.extend(d)
		}
	})
}
