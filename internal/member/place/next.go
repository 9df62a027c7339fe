package place

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// Action is the kind of a step.
type Action uint8

const (
	// These add to the Answers, and Next is then called again.

	LookUp       Action = iota + 1 // the entries of Settings.Join
	UseAddr                        // take Lookup.Own as the member's address
	Greet                          // Step.Addrs
	ListArchive                    // and update Standing.Archive
	CheckRestore                   // see how far the restore has come
	Inquire                        // ask Step.Peers whether they accept this directory

	// These end the round.

	Rest         // do nothing
	Wait         // for Step.Why, without a cluster
	Promise      // itself to the founding Step.Lineage
	Found        // write the first entry, with Step.Voters
	Restore      // begin to read the archive
	FoundAlone   // found a cluster with the restored data; the others join it
	Join         // ask at Step.Addrs
	Rejoin       // ask Step.Peers for a new incarnation, and keep the data
	Confirm      // let a founder vote
	Introduce    // call Step.Peers, so that they can refuse this directory
	Trust        // end Standing.Doubt
	Abstain      // do not vote, because of Step.Why
	Leave        // become Out, because of Step.Why
	Retire       // stop for good, because of Step.Why
	Stop         // because of Step.Why, and mark nothing
	Abandon      // stop, and begin empty at the next start
	CheckGate    // find out whether this new replica is ready
	ReportOthers // Step.Why says whether another history runs under the same name, or in the same list
)

// Asks reports whether Next must be called again after the step.
func (a Action) Asks() bool { return a < Rest }

// Step is what a member does next.
type Step struct {
	Action  Action
	Why     error
	Addrs   []string
	Peers   []Peer
	Voters  []kv.Member
	Lineage [16]byte
}

// Notes are what Next remembers from one round to the next. A restart loses them.
type Notes struct {
	Sees      [16]byte // for Standing.Sees
	Suspected bool     // for Standing.Suspected, after an Inquiry
	Rivalry   Rivalry  // for Standing.Rivalry

	rivals rivalNotes

	leaderless time.Time // since when the member has known no leader
	greeted    bool      // the others have been told that it runs
	scanned    time.Time // when it has last looked for other histories

	listed   time.Time // when it has last listed the archive
	unlisted error     // why that has failed
	founders []Peer    // of its promise
	agreed   time.Time // since when all replicas agree on a founding that it has not promised itself to
	alone    time.Time // since when it is a founder whose fellows are gone
	bare     time.Time // since when it has joined a cluster that is gone

	inquired time.Time
	verdict  verdict // of that inquiry
}

// round has the arguments of Next.
type round struct {
	*Member
	notes   Notes
	answers *Answers
}

// Next returns a member's next step. The caller keeps the new notes unless the step asks for something.
func Next(m *Member, n Notes, a *Answers) (Step, Notes) {
	r := &round{m, n, a}
	since(&r.notes.leaderless, m.Leader == "", m.Now)
	if m.Leader != "" { // a member at rest does not ask whether its cluster is gone
		r.notes.bare, r.notes.alone = time.Time{}, time.Time{}
	}
	step := r.next()
	return step, r.notes
}

// since keeps the time from which a condition has held, and returns how long that is.
func since(began *time.Time, holds bool, now time.Time) time.Duration {
	if !holds {
		*began = time.Time{}
		return 0
	}
	if began.IsZero() {
		*began = now
	}
	return now.Sub(*began)
}

func (r *round) next() Step {
	state := r.State()
	if r.Addr == "" { // a member of a cluster can follow its leader meanwhile
		switch name := r.answers.Name; {
		case name == nil:
			return Step{Action: LookUp}
		case name.Own != "":
			return Step{Action: UseAddr}
		case state.clusterless() || state == Out:
			return Step{Action: Rest}
		}
		r.notes.greeted = false
	}
	switch {
	case state.clusterless() && r.Search == ByName:
		return r.emptyByName()
	case state.clusterless() && r.Search == ByList:
		return r.emptyByList()
	case state.clusterless():
		return Step{Action: Join, Addrs: r.Join}
	case state == Out: // it serves no calls in any case
		r.notes.Rivalry = Rivalry{Checked: true}
		return r.out()
	}
	if step, due := r.checkRivals(); due {
		return step
	}
	return r.inCluster(state)
}

// emptyByName joins replicas that have data. Otherwise it founds a cluster with all replicas, as founding.go describes.
func (r *round) emptyByName() Step {
	if r.answers.Name == nil {
		return Step{Action: LookUp}
	}
	addrs := slices.Clone(r.answers.Name.Addrs)
	for _, p := range r.notes.founders { // they may have founded the cluster, and left the name since
		addrs = append(addrs, p.Addr)
	}
	if addrs = r.answers.unasked(r.Addr, addrs); len(addrs) > 0 {
		return Step{Action: Greet, Addrs: addrs}
	}
	if running := only(r.answers.Peers, func(p *Peer) bool { return p.Process != r.Process && p.joined() && p.HasData }); len(running) > 0 {
		r.notes.Sees, r.notes.agreed = [16]byte{}, time.Time{}
		return r.join(running)
	}
	if r.listingDue() {
		return Step{Action: ListArchive}
	}
	f := r.replicas().founding()
	r.notes.Sees = f.sees
	unpromised := f.agreed && f.sees != r.Lineage
	waited := since(&r.notes.agreed, unpromised, r.Now)
	if step, turns := r.turnToArchive(f.voters, f.begun); turns {
		return step
	}
	switch {
	case f.partial && f.voters != nil:
		return waitFor("the archive has no data after all, so every replica of %s must answer", strings.Join(r.Join, ", "))
	case slices.ContainsFunc(f.voters, func(m kv.Member) bool { return m.ID == r.ID }):
		return Step{Action: Found, Voters: f.voters}
	case f.voters != nil:
		return waitFor("%s are founding the cluster", peerlist.Format(f.voters...))
	case unpromised && (r.Lineage == [16]byte{} || waited > r.takes(timeouts.KeepPromise)):
		if r.notes.founders, r.notes.agreed = f.replicas, (time.Time{}); f.partial { // each round must judge the silent addresses again
			r.notes.founders = nil
		}
		return Step{Action: Promise, Lineage: f.sees}
	}
	return waitFor("a new cluster is founded once all replicas of %s answer that they are empty: %s", strings.Join(r.Join, ", "), f.waits)
}

// emptyByList joins listed members that have data. It founds a cluster only if every listed member answers, has no data,
// and has the same list. A majority would not do, because the silent member may be the one with the data. A restore may
// disregard some.
func (r *round) emptyByList() Step {
	if step, due := r.greetAll(); due {
		return step
	}
	others := r.others()
	if running := only(others, func(p *Peer) bool { return p.joined() && (p.HasData || p.Cluster != r.ListCluster) }); len(running) > 0 {
		return r.join(running)
	}
	if r.listingDue() {
		return Step{Action: ListArchive}
	}
	founders := byID(r.List)
	missing, silent := r.missingFounders(others)
	begun := slices.ContainsFunc(others, func(p Peer) bool { return p.joined() && p.ID == founders[0].ID })
	if founders = slices.DeleteFunc(founders, func(m kv.Member) bool { return slices.Contains(silent, m) }); len(missing) > len(silent) ||
		len(silent) > 0 && !disregards(r.Archive, r.Voters, len(founders), len(silent)) {
		founders = nil
	}
	if step, turns := r.turnToArchive(founders, begun); turns {
		return step
	}
	if len(missing) > 0 {
		why := strings.Join(missing, ", ")
		if len(silent) > 0 && r.Archive == UsedArchive {
			why += "; start them, or replace them in every list" + restoreRule(r.Archive, r.Voters)
		}
		return waitFor("a new cluster is founded once every listed member answers that it is empty: %s", why)
	}
	return Step{Action: Found, Voters: r.List}
}

// join asks members that have data, unless it is unclear which of their histories is the right one.
func (r *round) join(running []Peer) Step {
	running, err := oneHistory(running, r.Voters > 0)
	if err != nil {
		return Step{Action: Join, Why: err}
	}
	return Step{Action: Join, Addrs: addresses(running)}
}

// listEvery is how often an empty member lists its archive.
const listEvery = 3 * time.Second

func (r *round) listingDue() bool {
	if l := r.answers.Archive; l != nil {
		r.notes.listed, r.notes.unlisted = r.Now, l.Err
	}
	return r.Restores && !r.Restoring && r.answers.Restore == 0 && r.Now.Sub(r.notes.listed) >= listEvery
}

// turnToArchive returns a step if the archive keeps this member from founding an empty cluster now. Only the founder with
// the lowest ID looks at that. founders is sorted, and nil unless they are ready. begun is true if the first has decided.
func (r *round) turnToArchive(founders []kv.Member, begun bool) (_ Step, turns bool) {
	switch progress := r.answers.Restore; {
	case progress == RestoreHasData:
		return Step{Action: FoundAlone}, true
	case progress == RestoreFoundNothing:
		return Step{}, false
	case progress == RestoreRuns:
		return Step{Action: Rest}, true
	case r.Restoring:
		return Step{Action: CheckRestore}, true
	case r.notes.unlisted != nil && !begun:
		return Step{Action: Wait, Why: r.notes.unlisted}, true
	case !r.Restores || founders == nil || begun:
		return Step{}, false
	case founders[0].ID == r.ID:
		return Step{Action: Restore}, true
	}
	return waitFor("%s decides whether the new cluster begins with the data in the archive", founders[0].ID), true
}

// out asks the members that know a leader to take this directory back. Data without a lineage cannot prove that it
// belongs to their history.
func (r *round) out() Step {
	if r.Lineage == [16]byte{} && !r.Blank {
		return Step{Action: Retire, Why: r.Out}
	}
	if step, due := r.greetLeaders(); due {
		return step
	}
	r.notes.verdict = stay
	return Step{Action: Rejoin, Peers: only(r.others(), func(p *Peer) bool { return r.related(p) && p.Leader.ID != "" })}
}

// inCluster is the row of the states Joining to Doubted, whose roles the leader chooses. While the cluster
// works, there is little to do. Otherwise the member greets the others, which finds those that have moved, and asks whether
// it still belongs (refusals.go), because raft does not tell a follower that it was removed.
func (r *round) inCluster(state State) Step {
	leaderless := since(&r.notes.leaderless, r.Leader == "", r.Now)
	lost := leaderless > r.takes(timeouts.Leaderless)
	suspected := (r.Suspected || state == Doubted) && (r.notes.verdict != stay || r.Now.Sub(r.notes.inquired) > r.takes(timeouts.InquireAgain))
	inquires := lost || suspected || r.answers.Inquiry != nil
	if !inquires && r.Unconfirmed == "" && r.notes.greeted && leaderless <= r.takes(timeouts.GreetAfter) {
		return r.atRest()
	}
	if step, due := r.greetAll(); due {
		return step
	}
	r.notes.greeted = r.Addr != ""
	if step, due := r.confirmFounder(); due {
		return step
	}
	switch {
	case (inquires || r.Unconfirmed != "") && r.leftAlone():
		return Step{Action: Abandon, Why: errors.New("the other founders of this cluster are gone, and it never had data: start this member again")}
	case r.givesWay():
		return Step{Action: Abandon, Why: errors.New("the cluster was gone before this member received anything: start it again, so that the replicas restore from the archive")}
	case inquires:
		return r.inquire(lost)
	case r.Unconfirmed != "":
		return Step{Action: Introduce, Peers: only(r.others(), func(p *Peer) bool { return p.HasData && p.Cluster == r.Cluster })}
	}
	return Step{Action: Rest}
}

// atRest is the row of a member in a cluster that works. A leader looks for replicas of another history, because two
// clusters under one name would otherwise never meet.
func (r *round) atRest() Step {
	switch {
	case r.Gate == GateClosed && r.Held != "":
		return Step{Action: CheckGate}
	case r.Search == ByList:
		return r.scanList()
	case r.Search != ByName || r.Now.Sub(r.notes.scanned) < r.takes(timeouts.ScanName):
		return Step{Action: Rest}
	case r.Leads && r.answers.Name == nil:
		return Step{Action: LookUp}
	case r.Leads:
		if strangers := r.strangers(r.answers.Name.Addrs); len(strangers) > 0 {
			return Step{Action: Greet, Addrs: strangers}
		}
	}
	r.notes.scanned = r.Now
	for _, p := range only(r.answers.Peers, r.foreign) {
		return Step{Action: ReportOthers, Why: fmt.Errorf("%s at %s has the data of another founding, with another lineage; stop the replicas of the wrong one, and empty their directories", p.ID, p.At)}
	}
	return Step{Action: ReportOthers}
}

// scanList looks for listed members that belong to another cluster, such as former single stores.
func (r *round) scanList() Step {
	every := timeouts.ScanName
	if len(r.Members) < len(r.List) {
		every = timeouts.ScanList
	}
	var listed, others []string
	for _, m := range r.List {
		listed = append(listed, m.Addr)
	}
	switch strangers := r.strangers(listed); {
	case r.Now.Sub(r.notes.scanned) < r.takes(every):
		return Step{Action: Rest}
	case len(strangers) > 0:
		return Step{Action: Greet, Addrs: strangers}
	}
	r.notes.scanned = r.Now
	for _, p := range only(r.answers.Peers, r.foreign) {
		others = append(others, p.ID+" at "+p.At)
	}
	switch {
	case others != nil:
		return Step{Action: ReportOthers, Why: fmt.Errorf("the listed members belong to different clusters: another cluster than that of %s runs on %s", r.ID, strings.Join(others, " and on "))}
	case r.Foreign != nil:
		return Step{Action: ReportOthers}
	}
	return Step{Action: Rest}
}

// strangers returns those of addrs that belong to no member, and have not been greeted yet.
func (r *round) strangers(addrs []string) []string {
	return slices.DeleteFunc(r.answers.unasked(r.Addr, addrs), func(addr string) bool {
		return slices.ContainsFunc(r.Members, func(m kv.Member) bool { return m.Addr == addr })
	})
}

func (r *round) foreign(p *Peer) bool { return p.joined() && p.HasData && !r.related(p) }

// greetAll returns a step until every address at which there may be a member has been greeted.
func (r *round) greetAll() (_ Step, due bool) {
	if r.Search == ByName && r.answers.Name == nil {
		return Step{Action: LookUp}, true
	}
	addrs := r.answers.unasked(r.Addr, r.addresses())
	return Step{Action: Greet, Addrs: addrs}, len(addrs) > 0
}

// greetLeaders is like greetAll, but adds the leaders that the others name, because this member may not know them.
func (r *round) greetLeaders() (_ Step, due bool) {
	if step, due := r.greetAll(); due {
		return step, true
	}
	var addrs []string
	for _, p := range r.others() {
		greeted := slices.ContainsFunc(r.answers.Peers, func(q Peer) bool { return q.ID == p.Leader.ID })
		if p.Leader.ID != "" && p.Leader.ID != r.ID && r.related(&p) && !greeted {
			addrs = append(addrs, p.Leader.Addr)
		}
	}
	addrs = r.answers.unasked(r.Addr, addrs)
	return Step{Action: Greet, Addrs: addrs}, len(addrs) > 0
}

func (r *round) addresses() []string {
	addrs := slices.Concat(r.Join, r.Reported)
	if r.Search == ByName {
		addrs = slices.Concat(r.answers.Name.Addrs, r.Reported)
	}
	for _, m := range slices.Concat(r.List, r.Members) {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// others returns the peers that do not have this member's ID.
func (r *round) others() []Peer {
	return only(r.answers.Peers, func(p *Peer) bool { return p.ID != r.ID })
}

func waitFor(format string, args ...any) Step {
	return Step{Action: Wait, Why: fmt.Errorf(format, args...)}
}
