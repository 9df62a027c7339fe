package lifecycle

import (
	"slices"
	"time"

	"github.com/replkv/replkv"
)

// This file has the planned changes of a running deployment, as docs/membership.md and docs/upgrading.md describe them.

func (s *site) deploy() {
	within := pick(s.dice, 100*ms, 5*second)
	for len(s.machines) < s.voters+s.spares {
		s.add(within)
	}
	s.startClient()
	s.wait(spread(s.dice, 100*ms, 10*second))
}

// recreate deletes the deployment with its archive, and deploys it anew, as for each branch of a repository. A cluster is
// bootstrapped only once, so its first moments would otherwise meet far fewer faults than the rest of its life.
func (s *site) recreate() {
	for range 2 + s.dice.intN(6) {
		s.traps.disarm()
		s.stopClient()
		s.destroyAll()
		s.Note("the archive is deleted")
		for _, name := range s.provider.bucket.Names("") {
			s.provider.bucket.Write(name, nil)
		}
		s.ledger.reset()
		s.mishaps.forget()
		s.killAt(pick(s.dice, s.anyMoment(), atBootstrap, atBootstrap))
		s.resume(pick(s.dice, 100*ms, 5*second))
		s.startClient()
		s.settle()
	}
}

func (s *site) keepRunning() {
	longest := 30 * second
	if !s.clustered() {
		longest = min(10*minute, 100*s.writePause)
	}
	s.wait(spread(s.dice, 200*ms, longest))
}

func (s *site) anySignal() signal {
	return pick(s.dice, shutdown, shutdown, shutdownWith, closes, sigkill)
}

func (s *site) rollOut() { s.renew(s.anySignal(), s.format, s.machines...) }

// renew replaces or restarts machines one at a time, with the release of a format.
func (s *site) renew(how signal, format replkv.Format, machines ...*machine) {
	for _, m := range slices.Clone(machines) {
		switch {
		case !s.exists(m) || m.leaving:
		case s.pods():
			s.surge(m, how, format)
		case s.shape == byName: // a StatefulSet asks only the probe
			s.restart(m, how, format)
			s.await("the readiness of "+m.id, m.ready)
			s.awaitRepairs()
		default:
			s.restart(m, how, format)
			s.settle()
		}
	}
}

func (s *site) restart(m *machine, how signal, format replkv.Format) {
	m.released, m.format = s.clustered(), format
	s.stop(how, 0, m)
	s.resume(3 * second)
}

// awaitRepairs follows the rule "While a machine is dead, stop nothing else".
func (s *site) awaitRepairs() {
	if s.mishaps.any() || slices.ContainsFunc(s.machines, func(m *machine) bool { return !m.serves() && !m.leaving }) {
		s.settle()
	}
}

// surge deletes a pod once a new one is ready.
func (s *site) surge(old *machine, how signal, format replkv.Format) {
	next := s.addPod(3*second, format)
	s.await("the readiness of "+next.id, func() bool { return next.ready() || !s.exists(next) })
	if !s.exists(next) {
		s.settle()
	}
	s.awaitRepairs()
	if !s.exists(old) { // its replacement is one too many
		old = s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return !m.leaving })]
	}
	old.leaving, old.released = true, true
	if s.dice.percent(50) { // a Deployment does not wait for its end
		s.signal(old, how)
	} else {
		s.stop(how, 0, old)
	}
}

func (s *site) addPod(within time.Duration, format replkv.Format) *machine {
	m := s.add(within)
	m.format = format
	s.Note("%s is created", m.id)
	return m
}

// abortRollout brings this release to some members, gives up in the middle of the next one, and goes back.
func (s *site) abortRollout() {
	how, size, format := s.anySignal(), len(s.machines), replkv.Format(0)
	done := s.dice.intN(size)
	s.renew(how, format, s.machines[:done]...)
	if s.pods() {
		s.addPod(3*second, format)
	} else {
		s.restart(s.machines[done], how, format)
	}
	s.wait(spread(s.dice, 50*ms, 8*second))
	s.Note("the rollout is aborted")
	if s.pods() {
		last := s.machines[len(s.machines)-1]
		last.leaving = true
		s.stop(how, 0, last)
	} else {
		s.machines[done].format = s.format
		s.stop(how, 0, s.machines[done])
		s.resume(second)
	}
	s.rollOutFormat(s.format, how)
}

// rollOutFormat renews members until all run the release of a format.
func (s *site) rollOutFormat(format replkv.Format, how signal) {
	for s.settle(); ; s.settle() {
		others := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.format == format })
		if len(others) == 0 {
			return
		}
		s.renew(how, format, others...)
	}
}

func (s *site) upgrade() {
	s.format = 0
	s.rollOutFormat(0, s.anySignal())
	s.await("the new format", func() bool {
		m := pick(s.dice, s.machines...)
		return m.serves() && m.volume.seen.Format == m.volume.seen.NewestFormat
	})
}

// scale goes from one member to three, between three and five, or without disks back to one.
func (s *site) scale() {
	switch {
	case !s.disks && (!s.clustered() || s.dice.percent(30)):
		s.redeploy()
	case !s.clustered():
		s.Note("it grows to three members")
		s.stop(shutdown, 0, s.machines[0])
		s.shape, s.voters = byList, 3
		s.add(5 * second)
		s.add(5 * second)
		s.resume(3 * second)
	case s.voters == 3:
		s.Note("it grows to five voters")
		s.voters = 5
		s.add(5 * second)
		s.add(5 * second)
		s.settle()
		s.rollOut()
	default:
		s.Note("it shrinks to three voters")
		s.voters = 3
		s.rollOut()
		s.settle()
		surplus := slices.Clone(s.machines[len(s.machines)-2:])
		for _, m := range surplus {
			m.leaving = true
		}
		s.stop(shutdown, pick(s.dice, 0, 5*second), surplus...)
	}
}

// redeploy moves an application without disks from one process to three, or back, through its archive.
func (s *site) redeploy() {
	if !s.stopTogether(shutdown) {
		s.resume(second)
		return
	}
	s.stopClient()
	for _, m := range slices.Clone(s.machines) {
		s.remove(m)
	}
	if s.clustered() {
		s.shape, s.voters, s.spares = single, 1, 0
	} else {
		s.shape, s.voters = pick(s.dice, byList, byName), 3
	}
	s.Note("it is deployed anew, with %s", s.shape)
	s.deploy()
}

// replaceCutOff replaces a pod whose node is cut off. The pod keeps running, and is stopped when its node is back.
func (s *site) replaceCutOff() {
	old, d := s.victim(), spread(s.dice, 20*second, 90*second)
	s.Note("the node of %s is cut off for %v", old.id, d.Round(second))
	s.isolate(old.host, d)
	s.mishaps.cuts.extend(d)
	old.away = true
	if s.dice.percent(50) {
		s.beginOutage(outage{symptom: hangs, only: old}, d)
	}
	s.wait(d / 2)
	s.addPod(3*second, s.format)
	s.wait(d/2 + spread(s.dice, ms, 5*second))
	if !s.exists(old) { // its replacement is one too many
		s.settle()
		old = s.machines[0]
	}
	old.leaving = true
	s.stop(shutdown, 0, old)
}
