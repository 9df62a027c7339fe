package autopilot

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

var (
	noon       = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	ours, away = [16]byte{1}, [16]byte{2} // as clusters and as lineages
	errRefused = errors.New("refused")
)

func membersOf(n int) (members []kv.Member) {
	for i := range n {
		members = append(members, kv.Member{ID: fmt.Sprint(i), Addr: fmt.Sprint(i, ":1")})
	}
	return members
}

// replica returns the empty replica i of n.
func replica(i, n int, search DiscoveryMode) *LocalMember {
	all := membersOf(n)
	m := &LocalMember{Settings{ID: all[i].ID, Search: search, Join: []string{"app:1"}, Voters: n, ElectionTimeout: time.Second, ReplaceAfter: 5 * time.Second},
		Standing{Addr: all[i].Addr, Unconfirmed: "new"}, NodeFacts{Now: noon, ProcessID: all[i].ID, ListClusterID: ours, AtMostFirstEntry: true}}
	if search == ByList {
		m.List, m.Join = all, nil
	}
	return m
}

func (m *LocalMember) peer() PeerInfo {
	p := PeerInfo{At: m.Addr, Member: kv.Member{ID: m.ID, Addr: m.Addr}, ProcessID: m.ProcessID, Cluster: m.Cluster, Lineage: m.Lineage, HasData: m.HasData, Members: m.Members,
		Voters: m.Voters, ProposedBootstrap: m.Sees, Archive: m.Archive, Restoring: m.Restoring}
	if !p.hasCluster() {
		p.Members = m.List
	}
	return p
}

// world answers what Next asks. A peer that is missing is silent.
type world struct {
	named   []string
	peers   []PeerInfo
	restore RestoreProgress
	inquiry RejectionPoll
}

func (w *world) round(t *testing.T, m *LocalMember, n Notes) (Step, Notes) {
	a := Answers{Silent: map[string]string{}}
	for range 10 {
		step, notes := Next(m, n, &a)
		switch step.Action {
		case ResolveJoin:
			a.Resolved = &ResolvedJoin{Addrs: w.named}
		case ProbePeers:
			for _, addr := range step.Addrs {
				if i := slices.IndexFunc(w.peers, func(p PeerInfo) bool { return p.At == addr }); i >= 0 {
					a.Peers = append(a.Peers, w.peers[i])
				} else {
					a.Silent[addr] = "silent"
				}
			}
		case ListArchive:
			a.Archive = &ArchiveListing{}
		case CheckRestore:
			a.Restore = w.restore
		case AskPeersForRejections:
			a.Inquiry = &w.inquiry
		default:
			return step, notes
		}
	}
	t.Fatalf("the questions do not end: %+v in %+v", m, w)
	return Step{}, n
}

// conditions puts an empty replica into each state, with and without data.
var conditions = func() (all []func(m *LocalMember, n int)) {
	member := func(cluster, lineage [16]byte, running bool, more func(*LocalMember)) func(*LocalMember, int) {
		return func(m *LocalMember, n int) {
			m.Cluster = cluster
			m.Lineage = lineage
			m.HasData = running
			m.AtMostFirstEntry = !running
			m.Members = membersOf(n)
			more(m)
		}
	}
	all = append(all, func(*LocalMember, int) {}, func(m *LocalMember, _ int) { m.Lineage, m.Sees = ours, ours }, func(m *LocalMember, _ int) { m.Restoring, m.Restores = true, true },
		member(away, away, true, func(m *LocalMember) { m.Unconfirmed = "" }), member(ours, [16]byte{}, true, func(m *LocalMember) { m.Out = errRefused }))
	for _, running := range []bool{false, true} {
		all = append(all, member(ours, ours, running, func(*LocalMember) {}), member(ours, ours, running, func(m *LocalMember) { m.Unconfirmed = "" }))
	}
	for _, more := range []func(*LocalMember){
		func(m *LocalMember) { m.Members[0].Nonvoter, m.Leader = true, "1" }, func(m *LocalMember) { m.Stopping = true },
		func(m *LocalMember) { m.Suspected = true }, func(m *LocalMember) { m.Doubt = errRefused }, func(m *LocalMember) { m.Out = errRefused },
	} {
		all = append(all, member(ours, ours, true, func(m *LocalMember) { m.Unconfirmed = ""; more(m) }))
	}
	return all
}()

// checkSteps lets replica 0 take rounds for longer than any wait. choice has the condition of each
// replica, and a peer is silent if it has none.
func checkSteps(t *testing.T, search DiscoveryMode, choice []int, w world, seen map[string]bool) {
	n := len(choice)
	m := replica(0, n, search)
	conditions[choice[0]](m, n)
	for i, x := range membersOf(n) {
		if w.named = append(w.named, x.Addr); i > 0 && choice[i] < len(conditions) {
			p := replica(i, n, search)
			conditions[choice[i]](p, n)
			w.peers = append(w.peers, p.peer())
		}
	}
	state, withData := m.State(), filterPeers(w.peers, func(p *PeerInfo) bool { return p.HasData })
	fresh := len(filterPeers(w.peers, func(p *PeerInfo) bool { return p.Cluster == m.Cluster && !p.HasData }))
	var notes Notes
	for round := range 3 {
		var step Step
		step, notes = w.round(t, m, notes)
		m.Now = m.Now.Add(time.Minute)
		seen[state.String()], seen[fmt.Sprint(step.Action)] = true, true
		bootstraps := slices.Contains([]Action{Promise, Bootstrap, Restore, BootstrapAlone}, step.Action)
		wrong := ""
		switch {
		case bootstraps && (state >= Joining || len(withData) > 0):
			wrong = "it bootstraps beside a cluster"
		case step.Action == Bootstrap && search == ByList && len(w.peers) < n-1:
			wrong = "it bootstraps without a listed member"
		case step.Action == Bootstrap && search == ByName && m.Lineage == [16]byte{}:
			wrong = "it bootstraps without a promise"
		case step.Action == Join && state >= Joining:
			wrong = "it joins twice"
		case step.Action == Abandon && !m.AtMostFirstEntry:
			wrong = "it empties a directory with data"
		case step.Action == Rejoin && !m.AtMostFirstEntry && m.Lineage == [16]byte{}:
			wrong = "it brings back data that proves no history"
		case step.Action == Confirm && (m.HasData || state != Joining || 1+fresh <= n/2):
			wrong = "it may vote without a majority of fresh initial members"
		case step.Action == Trust && state == Suspect && !w.inquiry.AcceptedByLeader:
			wrong = "it may vote again, although nobody has accepted it"
		case step.Action == Leave && (round == 0 || w.inquiry.AcceptedByLeader || len(w.inquiry.Rejections) == 0):
			wrong = "it leaves without two inquiries against it"
		case state >= Joining && (m.MayVote() == nil) != slices.Contains([]MemberState{Spare, Voter, Leaving}, state):
			wrong = "its right to vote does not match its state"
		}
		if wrong != "" {
			t.Fatalf("%s: step %+v of the %v replica among %v, search %d, %+v", wrong, step, state, choice, search, w.inquiry)
		}
	}
}

func worlds() (all []world) {
	one, other := PeerRejection{By: "1", Err: errRefused, Voter: true, Trusted: true}, PeerRejection{By: "2", Err: errRefused, Voter: true, Leads: true}
	for _, refusals := range [][]PeerRejection{nil, {one}, {one, other}} {
		for i, works := range []bool{false, true} {
			all = append(all, world{restore: RestoreProgress(1 + (len(refusals)+i)%3), inquiry: RejectionPoll{refusals, works}})
		}
	}
	return all
}

func TestEveryStateOfThree(t *testing.T) {
	sweep.Heavy(t)
	seen, n := map[string]bool{}, len(conditions)+1
	for _, search := range []DiscoveryMode{ByAddress, ByList, ByName} {
		for choice := range (n - 1) * n * n {
			for _, w := range worlds() {
				checkSteps(t, search, []int{choice / n / n, choice / n % n, choice % n}, w, seen)
			}
		}
	}
	for _, name := range []any{Empty, BootstrapPromised, Restoring, Joining, Spare, Voter, Leaving, Suspect, Rejected,
		Wait, Bootstrap, BootstrapAlone, Join, Rejoin, Confirm, Introduce, Trust, Abstain, Leave, Retire, Abandon} {
		if !seen[fmt.Sprint(name)] {
			t.Errorf("%T %v has not occurred", name, name)
		}
	}
}

func TestStatesOfFive(t *testing.T) {
	rng, all := rand.New(rand.NewPCG(5, 5)), worlds()
	for range 5000 {
		choice := []int{rng.IntN(len(conditions))}
		for range 4 {
			choice = append(choice, rng.IntN(len(conditions)+1))
		}
		checkSteps(t, DiscoveryMode(rng.IntN(3)), choice, all[rng.IntN(len(all))], map[string]bool{})
	}
}

// TestOneBootstrap lets replicas found from a name in any order, while they restart, and look-ups
// and greetings fail. They are too few for two clusters that do not overlap.
func TestOneBootstrap(t *testing.T) {
	sweep.Heavy(t)
	for seed := range uint64(600) {
		rng := rand.New(rand.NewPCG(seed, 0))
		voters := 3 + 2*rng.IntN(2)
		n := voters + rng.IntN(voters)
		members := make([]*LocalMember, n)
		notes := make([]Notes, n)
		initialMembers := map[[16]byte]int{}
		for i := range members {
			members[i] = replica(i, n, ByName)
			members[i].Voters = voters
		}
		for step := 0; step < 30*n; step++ {
			i, faulty := rng.IntN(n), step < 15*n && seed%4 > 0
			m, w := members[i], world{}
			for _, p := range members {
				if !faulty || rng.IntN(4*n) > 0 {
					w.named = append(w.named, p.Addr)
				}
				if !faulty || rng.IntN(4*n) > 0 {
					w.peers = append(w.peers, p.peer())
				}
			}
			if m.Now = noon.Add(time.Duration(step) * time.Second); faulty && rng.IntN(30) == 0 {
				m.ProcessID += "'"
				m.Sees = [16]byte{}
				notes[i] = Notes{}
			}
			var s Step
			s, notes[i] = w.round(t, m, notes[i])
			switch m.Sees = notes[i].Sees; s.Action {
			case Promise:
				m.Lineage = s.Lineage
			case Bootstrap:
				m.Cluster = m.Lineage
				m.Members = s.Voters
				m.Unconfirmed = ""
				initialMembers[m.Lineage]++
			}
		}
		able := 0
		for _, count := range initialMembers {
			if count > voters/2 {
				able++
			}
		}
		if able > 1 || able == 0 && seed%4 == 0 {
			t.Fatalf("seed %d: %d replicas have bootstrapped %d clusters with a majority", seed, n, able)
		}
	}
}
