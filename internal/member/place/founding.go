package place

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/kv"
)

// This file decides whether empty members found a cluster.
//
// Answers to look-ups change, so a founding from a name takes three steps. A replica takes each only once all the others
// have taken the one before:
//
//  1. It says which founding it sees. That is a hash of all replicas, and becomes the lineage.
//  2. It promises itself to that founding, on its disk.
//  3. It writes the first entry, if it is among the first Settings.Voters by ID. The others join later.

// FewestFounders keeps one replica, or a pair, that sees no other from taking itself for the whole application.
const FewestFounders = 3

// replicas is what an empty replica sees.
type replicas struct {
	self     Peer
	others   []Peer   // each once
	listed   bool     // the name stands for this replica, too
	unlisted error    // why the name may stand for more
	silent   []string // describes the addresses that have not answered
	founders []Peer   // of its promise, unless it has restarted since
}

func (r *round) replicas() *replicas {
	name := r.answers.Name
	v := &replicas{founders: r.notes.founders, unlisted: name.Err, listed: slices.Contains(name.Addrs, r.Addr),
		self: Peer{Member: kv.Member{ID: r.ID, Addr: r.Addr}, Process: r.Process, Lineage: r.Lineage, Voters: r.Voters, Token: r.Token, Archive: r.Archive}}
	for _, addr := range name.Addrs {
		if why, silent := r.answers.Silent[addr]; silent {
			v.silent = append(v.silent, addr+" does not answer: "+why)
		}
	}
	for _, p := range r.answers.Peers {
		if p.Process == r.Process {
			v.listed = true
		} else if !slices.ContainsFunc(v.others, func(o Peer) bool { return o.Process == p.Process }) { // it may have several addresses
			v.others = append(v.others, p)
		}
	}
	return v
}

// founding is what follows from the replicas that one of them sees.
type founding struct {
	sees     [16]byte    // zero if there is no founding that this replica would take part in
	replicas []Peer      // of that founding
	agreed   bool        // all of them see it
	voters   []kv.Member // set once the founding that this replica has promised itself to is certain
	begun    bool        // another replica has written the first entry
	partial  bool        // it disregards silent addresses, so it must not begin empty
	waits    string      // for what
}

// founded returns the first voters of a replica that has written the first entry, or nil.
func (p *Peer) founded() []kv.Member {
	if !p.joined() {
		return nil
	}
	return p.Members
}

func (v *replicas) founding() (f founding) {
	promised := v.self.Lineage != [16]byte{}
	for _, p := range v.others {
		if promised && p.Lineage == v.self.Lineage && p.founded() != nil {
			return founding{voters: p.founded(), begun: true}
		}
	}
	// With an archive, the promises settle nothing for the others until the first founder has looked at it.
	if promised && v.founders != nil && v.allPromised(v.founders) && (v.self.Archive == NoArchive || v.founders[0].ID == v.self.ID) {
		return founding{voters: firstVoters(v.founders, v.self.Voters)}
	}
	if f.waits = v.obstacle(); f.waits != "" {
		return f
	}
	f.replicas = slices.SortedFunc(slices.Values(append(slices.Clone(v.others), v.self)), func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	f.sees, f.partial = lineageOf(f.replicas), len(v.silent) > 0
	for _, p := range v.others {
		if p.Sees != f.sees {
			f.waits = p.ID + " does not see the same replicas yet"
			return f
		}
	}
	f.agreed, f.waits = true, "not all replicas have promised to take part yet"
	if f.sees == v.self.Lineage && v.allPromised(f.replicas) {
		f.voters = firstVoters(f.replicas, v.self.Voters)
	}
	return f
}

// obstacle returns why the replicas cannot found a cluster, or "".
func (v *replicas) obstacle() string {
	ids := map[string]bool{v.self.ID: true}
	for _, p := range v.others {
		switch {
		case ids[p.ID]:
			return "two replicas have the ID " + p.ID
		case p.founded() != nil:
			return p.ID + " is founding a cluster with other replicas"
		case p.unready(v.self.Archive) != "":
			return p.unready(v.self.Archive)
		case p.Voters != v.self.Voters:
			return fmt.Sprintf("%s wants %d voters, and this replica %d", p.ID, p.Voters, v.self.Voters)
		case !bytes.Equal(p.Token, v.self.Token):
			return p.ID + " has a different cluster token"
		case p.Addr == "":
			return p.ID + " does not know its address yet"
		}
		ids[p.ID] = true
	}
	switch {
	case v.self.Voters < FewestFounders:
		return fmt.Sprintf("no replica has data, and founding a cluster from a name needs at least %d voters%s", FewestFounders, v.toRunFewer())
	case v.unlisted != nil:
		return strings.Join(append([]string{v.unlisted.Error()}, v.silent...), ", ")
	case len(v.silent) > 0 && !disregards(v.self.Archive, v.self.Voters, len(ids), len(v.silent)):
		return strings.Join(v.silent, ", ") + "; delete replicas that can never start, such as those with a wrong image (of a Deployment, delete their ReplicaSet) " +
			"or on a dead node (kubectl delete pod --force)" + restoreRule(v.self.Archive, v.self.Voters)
	case !v.listed:
		return "the name does not stand for this replica yet"
	case len(ids) < v.self.Voters:
		return fmt.Sprintf("the name stands for %d of %d replicas%s", len(ids), v.self.Voters, v.toRunFewer())
	}
	return ""
}

// disregards reports whether founders may restore although some addresses are silent. Those may hide living members, and a cluster
// that cannot reach the archive leaves no sign of life. But fewer than a majority cannot have a quorum. A first founding
// disregards none, because nothing would show that it has replaced data.
func disregards(archive Archive, voters, answering, silent int) bool {
	return archive == UsedArchive && answering >= voters && silent <= voters/2
}

// restoreRule completes the reason why silent addresses hold up a founding.
func restoreRule(archive Archive, voters int) string {
	if archive != UsedArchive {
		return ""
	}
	return fmt.Sprintf("; a restore begins once %d founders answer and at most %d do not", voters, voters/2)
}

// toRunFewer completes the reason why a name stands for too few replicas.
func (v *replicas) toRunFewer() string {
	switch len(v.others) {
	case 0:
		return "; to run one replica alone, leave out Join and Voters (--join, --voters)"
	case 1:
		return "; to run only two replicas, list them in Peers instead of Join, and set Voters to 2 (--peers, --voters)"
	}
	return ""
}

func (v *replicas) allPromised(founders []Peer) bool {
	return !slices.ContainsFunc(founders, func(f Peer) bool {
		return f.ID != v.self.ID && !slices.ContainsFunc(v.others, func(p Peer) bool { return p.ID == f.ID && p.Lineage == v.self.Lineage })
	})
}

func firstVoters(sorted []Peer, n int) (voters []kv.Member) {
	for _, p := range sorted[:n] {
		voters = append(voters, p.Member)
	}
	return voters
}

// lineageOf is random, because each replica's process is.
func lineageOf(sorted []Peer) [16]byte {
	b := []byte("replkv lineage v1")
	for _, p := range sorted {
		b = fmt.Appendf(b, "%q%q%q", p.ID, p.Addr, p.Process)
	}
	sum := sha256.Sum256(b)
	return [16]byte(sum[:])
}

// missingFounders describes the listed members that keep this one from founding the cluster, and returns those of them that
// are silent. Equal lists keep two overlapping groups from founding two clusters at the same time.
func (r *round) missingFounders(peers []Peer) (out []string, silent []kv.Member) {
	for _, m := range r.List {
		if m.ID == r.ID {
			continue
		}
		i := slices.IndexFunc(peers, func(p Peer) bool { return p.At == m.Addr })
		if i < 0 {
			out, silent = append(out, fmt.Sprintf("%s does not answer at %s", m.ID, m.Addr)), append(silent, m)
			continue
		}
		switch p := &peers[i]; {
		case p.ID != m.ID:
			out = append(out, fmt.Sprintf("%s answers at %s instead of %s", p.ID, m.Addr, m.ID))
		case p.joined():
		case p.unready(r.Archive) != "":
			out = append(out, p.unready(r.Archive))
		case !slices.Equal(byID(p.Members), byID(r.List)):
			out = append(out, fmt.Sprintf("%s has a different list, %q", m.ID, peerlist.Format(p.Members...)))
		}
	}
	return out, silent
}

func byID(members []kv.Member) []kv.Member {
	return slices.SortedFunc(slices.Values(members), func(a, b kv.Member) int { return cmp.Compare(a.ID, b.ID) })
}

// oneHistory returns the members that an empty one may ask to join. If they belong to several histories, and only one of
// those has a leader, it returns the members of that one.
func oneHistory(running []Peer, byLeader bool) ([]Peer, error) {
	for _, p := range running {
		i := slices.IndexFunc(running, func(q Peer) bool { return !SameHistory(p.Cluster, p.Lineage, q.Cluster, q.Lineage) })
		if i < 0 {
			continue
		}
		led := only(running, (*Peer).hasLeader)
		if q := running[i]; len(led) == 0 || len(led) == len(running) || !byLeader && p.Cluster != q.Cluster {
			return nil, fmt.Errorf("%s and %s belong to different clusters: stop the members of the wrong one, or take them off the list", min(p.ID, q.ID), max(p.ID, q.ID))
		}
		return oneHistory(led, byLeader)
	}
	return running, nil
}

// confirmFounder lets a founder vote once a majority of the founders have never had more data than the cluster began
// with. If the others belong to a different cluster, this one has wrong settings, and stops.
func (r *round) confirmFounder() (_ Step, due bool) {
	if r.Unconfirmed == "" || r.HasData || !r.isVoter(r.ID) {
		return Step{}, false
	}
	fresh, wrong := map[string]bool{r.ID: true}, map[string]bool{}
	elsewhere := false // whether another cluster is already running at these addresses
	for _, p := range r.others() {
		switch {
		case !p.joined():
		case p.Cluster != r.Cluster && r.Lineage != [16]byte{}: // the founders have promised, so it is none of them
		case p.Cluster != r.Cluster:
			wrong[p.ID], elsewhere = true, elsewhere || p.HasData
		case !p.HasData && r.isVoter(p.ID):
			fresh[p.ID] = true
		}
	}
	switch half := r.voters() / 2; {
	case !elsewhere && len(fresh) > half:
		return Step{Action: Confirm}, true
	case elsewhere || len(wrong) > half:
		return Step{Action: Stop, Why: fmt.Errorf("%w: the members at %v belong to a cluster that does not match the InitialCluster and ClusterToken of %s: correct those settings, or join the existing cluster; after a restore, all members must have the same revision",
			kv.ErrWrongCluster, new(Answers).unasked(r.Addr, r.addresses()), r.ID)}, true
	}
	return Step{}, false
}

// leftAlone reports whether this founder has never got beyond the first entry, the other founders have long been gone,
// and enough other replicas have come.
func (r *round) leftAlone() bool {
	if r.Search != ByName || r.Lineage == [16]byte{} {
		return false
	}
	founders, strangers := 1, map[string]bool{}
	for _, p := range r.others() {
		switch {
		case !r.related(&p):
			strangers[p.ID] = true
		case p.HasData:
			founders = r.Voters
		default:
			founders++
		}
	}
	alone := !r.HasData && founders <= r.Voters/2 && founders+len(strangers) >= r.Voters
	return since(&r.notes.alone, alone, r.Now) > r.ReplaceAfter
}

// givesWay reports whether this member has joined a cluster that has long been gone, and has received nothing from it. The other
// replicas would otherwise take it for a survivor, and never restore.
func (r *round) givesWay() bool {
	survives := func(p Peer) bool { return r.related(&p) && (len(p.Members) > 0 || p.Leader.ID != "") }
	others := r.others()
	gone := r.Bare && r.Restores && r.Leader == "" && len(others) > 0 && !slices.ContainsFunc(others, survives)
	return since(&r.notes.bare, gone, r.Now) > r.ReplaceAfter
}
