package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store/raftlog"
)

// leaders records the leader of each term.
type leaders struct {
	mu     sync.Mutex // protects the field below
	byTerm map[uint64]string
}

// won records that a member has won an election, and fails the run if another one won the same.
func (r *run) won(id string, term uint64) {
	r.count(countElections)
	l := &r.leaders
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, ok := l.byTerm[term]; ok && other != id {
		r.fail("term %d has two leaders: %s and %s", term, other, id)
	}
	if l.byTerm == nil {
		l.byTerm = map[uint64]string{}
	}
	l.byTerm[term] = id
}

// watchElections reports the elections that member i wins to the judge and to the nemesis. A member
// that has crashed keeps running on its old disk for a moment, and what it does there never
// happened.
func (n *nemesis) watchElections(i int, cfg *replkv.Config) {
	life := new(life)
	id := cfg.ID
	record := cfg.Events.LeaderChanged
	n.member(i).life = life
	cfg.Events.LeaderChanged = func(e replkv.Election) {
		record(e)
		if e.LeaderID != id || life.over.Load() {
			return
		}
		n.r.won(id, e.Term)
		select {
		case n.winners <- i:
		default: // the nemesis is busy or has finished
		}
	}
}

// life is one start of a member.
type life struct {
	old  bool        // see rollout
	over atomic.Bool // it has crashed
	// step is called before and after each write to the stable store. It is nil if no crash is due.
	step atomic.Pointer[func()]
}

// stableSteps is a log that reports the moments between the writes to its stable store.
type stableSteps struct {
	*raftlog.Log
	life *life
}

func (s stableSteps) step() {
	if step := s.life.step.Load(); step != nil {
		(*step)()
	}
}

func (s stableSteps) Set(key, value []byte) error {
	s.step()
	defer s.step()
	return s.Log.Set(key, value)
}

func (s stableSteps) SetUint64(key []byte, value uint64) error {
	s.step()
	defer s.step()
	return s.Log.SetUint64(key, value)
}

// watchStable gives member i the default log, wrapped in stableSteps.
func (n *nemesis) watchStable(i int, cfg *replkv.Config) {
	v, logger, deadline := n.member(i), cfg.Logger, cfg.WriteDeadline
	cfg.LogStore = func(dir string) (replkv.LogStore, error) {
		o := raftlog.Options{FS: v.disk, Logger: logger, WriteDeadline: deadline}
		if smallPieces(i) {
			o.SegmentBytes = 16 << 10
		}
		l, err := raftlog.Open(dir, o)
		return stableSteps{l, v.life}, err
	}
}

// stepsOfVote is the number of steps in a vote: before and after the term, the vote's term, its
// candidate and the candidate's ID.
const stepsOfVote = 8

// crashInVote causes an election, and a power failure of one member between two of its writes to
// the stable store.
func (n *nemesis) crashInVote() string {
	leader, ok := n.leader()
	if !ok {
		return ""
	}
	voters := slices.DeleteFunc(n.healthy(), func(i int) bool { return i == leader })
	if len(voters) == 0 {
		return ""
	}
	i := pick(n.rng, voters...)
	n.c.Partition([]int{leader}, n.others(leader))
	n.healLater()
	crash, restart := n.prepareCrash(i)
	steps := 1 + n.rng.Int64N(stepsOfVote)
	var taken atomic.Int64
	v := n.members[i]
	life, fs := v.life, v.disk
	step := func() {
		if taken.Add(1) == steps {
			fs.CrashAfter(0, crash)
			n.r.count(countCrashInVote)
		}
	}
	life.step.Store(&step)
	n.pending = append(n.pending, undo{time.Now().Add(3 * n.r.plan.election), "restarts " + n.c.Members[i].ID, func() {
		life.step.Store(nil)
		restart()
	}})
	return fmt.Sprintf("%s at step %d, and %s is cut off", n.name(i), steps, n.name(leader))
}

// leader returns a healthy member that considers itself the leader.
func (n *nemesis) leader() (int, bool) {
	for _, i := range n.healthy() {
		if n.c.DB(i).Status().Role == "leader" {
			return i, true
		}
	}
	return 0, false
}

// swap crashes two members, and restarts each at the other's address.
func (n *nemesis) swap() string {
	up := n.healthy()
	if len(up) < 2 || n.changing {
		return ""
	}
	n.rng.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
	what := n.name(up[0]) + " and " + n.name(up[1])
	for _, i := range up[:2] {
		n.crashNow(i)
		n.later(3*time.Second, "restarts "+n.c.Members[i].ID, func() { n.open(i) })
	}
	n.swapAddresses(up[0], up[1])
	return what
}

// swapAddresses exchanges the addresses of two members that are down.
func (n *nemesis) swapAddresses(i, j int) {
	a, b := n.c.Members[i], n.c.Members[j]
	n.r.remotes.stop(i)
	n.r.remotes.stop(j)
	a.Addr, b.Addr = b.Addr, a.Addr
	n.note("%s moves to %s, and %s to %s", a.ID, a.Addr, b.ID, b.Addr)
	n.r.count(countSwapped)
}

// swapWithSuccessor crashes the leader. When another member has won the election, and before it has
// sent anything, the power fails everywhere. The old leader has missed that term. It starts first,
// at the winner's address, and campaigns in the same term.
func (n *nemesis) swapWithSuccessor() string {
	old, ok := n.leader()
	if !ok || n.onWinner != nil {
		return ""
	}
	what := n.name(old)
	n.crashNow(old)
	n.onWinner = func(winner int) {
		if m := n.c.Members[old]; !m.Down || m.Out || n.changing || !slices.Contains(n.healthy(), winner) {
			return
		}
		n.crashAll()
		n.swapAddresses(old, winner)
		n.open(old)
	}
	n.pending = append(n.pending, undo{time.Now().Add(4 * n.r.plan.election), "", func() {
		n.onWinner = nil
		n.open(old)
	}})
	return what
}
