package condition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// This file takes the steps of whole clusters, whose members are reduced to their facts and the
// value of one key.
//
// It tries every combination of three members, and a sample of five. No step may replace or outvote
// a right value, and the steps must end. All members must then be well if the right value can be
// identified, and otherwise say why they wait.

const right = "right"

var errFault = errors.New("fault")

// ailment is what can be wrong with a member, apart from its value.
type ailment int

const (
	none ailment = iota
	logDamage
	diskFull
	otherKeyDamaged
	keyDamaged
	unusable
	outvoted
	ailments
)

// member is a voter.
type member struct {
	id      string
	up      bool
	ailment ailment
	value   string
	sources []string

	dispute  bool // it has found one
	disputed bool // it has heard of one
	trusted  []string
	waits    bool // its last step was to wait
}

func (m *member) condition() Condition {
	is := func(a ...ailment) error {
		if slices.Contains(a, m.ailment) {
			return errFault
		}
		return nil
	}
	f := Facts{HasPeers: true, Refusal: is(unusable, outvoted), Outvoted: m.ailment == outvoted, StateDamage: is(otherKeyDamaged, keyDamaged),
		DiskFull: is(diskFull), LogDamage: is(logDamage)}
	c := Condition{Sources: m.sources}
	if c.Grade, c.Why = f.Grade(); m.dispute {
		c.Dispute = errFault
	}
	return c
}

func (m *member) grade() Grade { return m.condition().Grade }

// readable reports whether the member could tell its value.
func (m *member) readable() bool { return m.ailment < keyDamaged }

type cluster struct {
	members []member
	leader  int // -1 without a quorum
	changes int
}

func (c *cluster) count(has func(*member) bool) (n int) {
	for i := range c.members {
		if has(&c.members[i]) {
			n++
		}
	}
	return n
}

// elect keeps the leader, or chooses the first member that is up, however unfit it is.
func (c *cluster) elect() {
	if c.leader = -1; 2*c.count(func(m *member) bool { return m.up }) > len(c.members) {
		c.leader = slices.IndexFunc(c.members, func(m member) bool { return m.up })
	}
}

// compare lets a member compare the data. It returns false if that has found a difference.
func (c *cluster) compare(self *member) (bool, error) {
	votes := make([]Vote, len(c.members))
	first := ""
	differ := false
	complete := true
	for i := range c.members {
		m := &c.members[i]
		if votes[i] = (Vote{ID: m.id}); m.up {
			votes[i].Sources = m.sources
		}
		if !m.up || !m.grade().MayCompare() || m.ailment == keyDamaged {
			complete = false
			continue
		}
		if votes[i].Hash = m.value; first == "" {
			first = m.value
		}
		differ, complete = differ || m.value != first, complete && m.ailment != otherKeyDamaged
	}
	majority := Majority(votes)
	if self.dispute != (differ && majority == nil) {
		self.dispute = !self.dispute
		c.changes++
	}
	for i := range c.members {
		switch m := &c.members[i]; {
		case !differ || !m.up:
		case majority == nil:
			m.disputed = true
		case votes[i].Hash != "" && !slices.Contains(majority, m.id):
			if m.value == right {
				return false, fmt.Errorf("%v have outvoted %s, which is right", majority, m.id)
			}
			m.ailment, m.trusted = outvoted, majority
			c.changes++
		}
	}
	if !differ && complete && (self.sources != nil || self.disputed) {
		self.sources, self.disputed = nil, false
		c.changes++
	}
	return !differ, nil
}

// step takes a member's next step.
func (c *cluster) step(i int) error {
	self := &c.members[i]
	s := Situation{Condition: self.condition(), Leads: i == c.leader, LogDamaged: self.ailment == logDamage, Trusted: self.trusted}
	if s.Grade == Well {
		self.waits = false
		return nil
	}
	for j := range c.members {
		m := &c.members[j]
		if j == c.leader {
			s.Leader = m.id
		}
		if p := (Peer{Member: kv.Member{ID: m.id}, Err: errFault}); j != i {
			if m.up {
				p.Condition = m.condition()
				p.Err = nil
				p.Ready = true
			}
			s.Peers = append(s.Peers, p)
		}
	}
	step := Next(&s)
	target := func() int {
		return slices.IndexFunc(c.members, func(m member) bool { return m.id == step.Peers[0].ID })
	}
	switch self.waits = false; step.Action {
	case Nothing:
		return nil
	case AwaitSource, AwaitMajority:
		self.waits = true
		return nil
	case HandOver:
		c.leader = target()
	case DropLog:
		if c.leader < 0 || !c.members[c.leader].grade().MayApply() { // it needs a new entry
			self.waits = true
			return nil
		}
		self.ailment = none
	case Compare:
		agreed, err := c.compare(self)
		if !agreed {
			return err
		}
		self.trusted = nil
		for _, m := range c.members {
			if m.up {
				self.trusted = append(self.trusted, m.id)
			}
		}
	case Fetch:
		if err := replace(self, &c.members[target()]); err != nil {
			return err
		}
	default:
		return fmt.Errorf("%s takes step %d", self.id, step.Action)
	}
	c.changes++
	return nil
}

func replace(self, source *member) error {
	keeping := Replaced{Grade: self.grade(), Disputed: self.disputed, Copy: slices.Contains(self.sources, source.id), Others: 2}.Keeping()
	switch {
	case !source.up || source.ailment > diskFull:
		return fmt.Errorf("%s copies %s, which cannot send", self.id, source.id)
	case self.readable() && self.value == right && source.value != right:
		return fmt.Errorf("%s replaces the right value with that of %s", self.id, source.id)
	case keeping == Discard, self.ailment == outvoted && keeping != KeepForOperator,
		self.disputed && self.sources == nil && keeping != KeepForOperator:
		return fmt.Errorf("%s does not keep its state for long enough", self.id)
	}
	self.value = source.value
	self.ailment = none
	self.trusted = nil
	self.sources = slices.DeleteFunc(append(slices.Clone(source.sources), source.id), func(id string) bool { return id == self.id })
	return nil
}

// maxRounds is how often each member may act before nothing changes any more.
const maxRounds = 12

// run lets the members act in an order, until nothing changes. The members scrub only when no step
// is left, unless scrubFirst is true.
func (c *cluster) run(order []int, scrubFirst bool) error {
	c.elect()
	for round, scrub := 0, scrubFirst; round < maxRounds; round++ {
		before := c.changes
		for _, i := range order {
			var err error
			if m := &c.members[i]; m.up && scrub && m.grade().MayCompare() {
				_, err = c.compare(m)
			} else if m.up && !scrub {
				err = c.step(i)
			}
			if err != nil {
				return err
			}
		}
		if quiet := c.changes == before; quiet && scrub && round > 0 {
			return nil
		} else {
			scrub = quiet && !scrub
		}
	}
	return errors.New("the steps do not end")
}

// solvable reports whether a quorum can talk, a right state can be sent, and the members can tell
// that it is right.
func (c *cluster) solvable() bool {
	n := len(c.members)
	sender := c.count(func(m *member) bool { return m.up && m.value == right && m.ailment <= diskFull && m.sources == nil })
	votes := c.count(func(m *member) bool { return m.up && m.value == right && m.readable() && m.sources == nil })
	rivals := c.count(func(m *member) bool { return m.up && m.value != right && m.readable() })
	return 2*c.count(func(m *member) bool { return m.up }) > n && sender > 0 && (2*votes > n || rivals == 0)
}

// judge checks a cluster whose steps have ended.
func (c *cluster) judge(solvable bool) error {
	for _, m := range c.members {
		switch {
		case !m.up:
		case solvable && (m.value != right || m.ailment != none && m.ailment != diskFull):
			return fmt.Errorf("%s is not well, although the right state is known", m.id)
		case m.ailment != none && m.ailment != diskFull && !m.waits:
			return fmt.Errorf("%s is not well, and does not say what it waits for", m.id)
		case c.leader >= 0 && !c.members[c.leader].grade().MayLead() && m.grade() < c.members[c.leader].grade():
			return fmt.Errorf("%s is fitter than the leader", m.id)
		case m.readable() && !m.dispute && c.count(func(o *member) bool { return o.up && o.readable() && o.value != m.value }) > 0:
			return fmt.Errorf("%s differs from another member, and reports no dispute", m.id)
		}
	}
	return nil
}

// check runs a cluster, and again after the members that were down have started.
func check(t *testing.T, members []member, order []int, scrubFirst bool) {
	c := cluster{members: slices.Clone(members)}
	for range 2 {
		solvable := c.solvable()
		err := c.run(order, scrubFirst)
		if err == nil {
			err = c.judge(solvable)
		}
		if err != nil {
			t.Fatalf("%v\norder %v, scrub first: %v\nbefore: %+v\n after: %+v", err, order, scrubFirst, members, c.members)
		}
		if c.count(func(m *member) bool { return !m.up }) == 0 {
			return
		}
		for i := range c.members {
			c.members[i].up = true
		}
	}
}

// kinds returns how many kinds of members there are among n.
func kinds(n int) int { return 2 * int(ailments) * (n + 1) }

// build returns members of the given kinds. Each is up or down, and has an ailment. Its value is
// right, wrong in its own way, or copied from another member. ok is false if that is impossible.
func build(kind []int) (members []member, ok bool) {
	n := len(kind)
	origin := func(i int) int { return kind[i] / 2 / int(ailments) } // i: wrong, n: right, otherwise a source
	for i, k := range kind {
		m := member{id: string(rune('a' + i)), up: k%2 == 0, ailment: ailment(k / 2 % int(ailments)), value: right}
		root := i
		for ; origin(root) != root && origin(root) != n; root = origin(root) {
			if m.sources = append(m.sources, string(rune('a'+origin(root)))); len(m.sources) == n {
				return nil, false
			}
		}
		if origin(root) == root {
			m.value = fmt.Sprint("wrong", root)
		} else if m.ailment == outvoted {
			return nil, false
		}
		members = append(members, m)
	}
	return members, true
}

// TestEveryClusterOfThree tries every combination. The members are alike, so that also covers every
// order in which they act, and every leader.
func TestEveryClusterOfThree(t *testing.T) {
	sweep.Heavy(t)
	k, rng := kinds(3), rand.New(rand.NewPCG(3, 3))
	for i := range k * k * k {
		if members, ok := build([]int{i % k, i / k % k, i / k / k}); ok {
			scrubFirst := rng.IntN(2) == 0
			if check(t, members, []int{0, 1, 2}, scrubFirst); sweep.Exhaustive() {
				check(t, members, []int{0, 1, 2}, !scrubFirst)
				check(t, members, []int{2, 1, 0}, scrubFirst)
			}
		}
	}
}

func TestSomeClustersOfFive(t *testing.T) {
	sweep.Heavy(t)
	rng := rand.New(rand.NewPCG(5, 5))
	for range 10_000 {
		kind := make([]int, 5)
		for i := range kind {
			if kind[i] = rng.IntN(kinds(5)); rng.IntN(2) == 0 { // otherwise, few clusters would have a right majority
				kind[i] = 2*int(ailments)*5 + 2*rng.IntN(int(keyDamaged))
			}
		}
		if members, ok := build(kind); ok {
			check(t, members, rng.Perm(5), rng.IntN(2) == 0)
		}
	}
}
