package autopilot

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
)

// Action says what a member is to do in a Step.
type Action uint8

const (
	// These actions gather information. The caller adds the result to the Answers, and calls Next
	// again.

	ResolveJoin           Action = iota + 1 // resolve the names in Settings.Join
	UseResolvedAddr                         // adopt ResolvedJoin.OwnAddr as the member's address
	ProbePeers                              // ask the processes at Step.Addrs to describe themselves
	ListArchive                             // list the backup archive, and update Standing.Archive
	CheckRestore                            // find out how far the running restore has come
	AskPeersForRejections                   // ask Step.Peers whether they accept this member's data directory

	// These actions end the round.

	Idle           // do nothing
	Wait           // report that the member has no cluster yet, because of Step.Why
	Promise        // record on disk that the member will take part in the bootstrap Step.Lineage
	Bootstrap      // bootstrap the cluster: write the first log entry, with Step.Voters
	Restore        // start to restore from the backup archive
	BootstrapAlone // bootstrap a cluster with the restored data as its only voter; the others join it
	Join           // ask the members at Step.Addrs to add this member
	Rejoin         // ask Step.Peers to add this member again with a new directory ID, and keep its data
	Confirm        // allow an initial member of a new cluster to vote
	Introduce      // contact Step.Peers, so that they can reject this member's data directory
	Trust          // clear Standing.Doubt, so that the member may vote again
	Abstain        // stop voting, because of the rejection Step.Why
	Leave          // enter the state Rejected, because of Step.Why
	Retire         // stop, and mark the data directory as rejected for good, because of Step.Why
	Stop           // stop because of Step.Why, and leave the data directory as it is
	Abandon        // stop, and start with an empty data directory next time
	CheckGate      // find out whether this new replica may report itself as ready
	ReportOthers   // report in Step.Why whether another cluster runs under the same DNS name or in the same list
)

// Asks reports whether the action only gathers information, so that Next must be called again in
// the same round.
func (a Action) Asks() bool { return a < Idle }

// Step is the result of Next: an action for the member to take, and its arguments.
type Step struct {
	Action  Action
	Why     error
	Addrs   []string
	Peers   []PeerInfo
	Voters  []kv.Member
	Lineage [16]byte
}

// Notes is the memory that Next keeps from one round to the next. It is not persisted, so a restart
// loses it.
type Notes struct {
	Sees      [16]byte         // the bootstrap proposal; the caller copies it to Standing.Sees
	Suspected bool             // the caller copies it to Standing.Suspected after a RejectionPoll
	Rivalry   SplitBrainStatus // the caller copies it to Standing.SplitBrain

	splitBrain splitBrainNotes

	leaderlessSince time.Time // since when the member has known no leader
	announced       bool      // the member has probed all others since it started or found its address
	scannedAt       time.Time // when the member last looked for other clusters under its DNS name or in its list

	archiveListedAt  time.Time  // when the member last tried to list the backup archive
	archiveErr       error      // the error of that attempt
	promisedWith     []PeerInfo // the participants of the bootstrap that the member has promised to join
	agreedSince      time.Time  // since when all replicas agree on a bootstrap that the member has not promised to join
	abandonedSince   time.Time  // since when the other initial members are unreachable; see bootstrapAbandoned
	deadClusterSince time.Time  // since when the cluster that it has joined is unreachable; see joinedDeadCluster

	polledAt    time.Time
	lastOutcome rejectionOutcome // the outcome of the latest RejectionPoll
}

// decisionRound holds the arguments of one call of Next.
type decisionRound struct {
	*LocalMember
	notes   Notes
	answers *Answers
}

// Next returns the next step that a member takes to find, join or stay in its cluster. The caller
// keeps the returned notes, unless the step only gathers information (Action.Asks).
func Next(m *LocalMember, n Notes, a *Answers) (Step, Notes) {
	r := &decisionRound{m, n, a}
	trueFor(&r.notes.leaderlessSince, m.Leader == "", m.Now)
	if m.Leader != "" {
		// A member with a leader skips the checks that would reset these timers.
		r.notes.deadClusterSince, r.notes.abandonedSince = time.Time{}, time.Time{}
	}
	step := r.next()
	return step, r.notes
}

// trueFor returns for how long a condition has been true without interruption. It keeps the start
// of that period in *began.
func trueFor(began *time.Time, holds bool, now time.Time) time.Duration {
	if !holds {
		*began = time.Time{}
		return 0
	}
	if began.IsZero() {
		*began = now
	}
	return now.Sub(*began)
}

func (r *decisionRound) next() Step {
	state := r.State()
	if r.Addr == "" {
		// The member must find its own address. One that has a cluster can follow its leader in the
		// meantime.
		switch name := r.answers.Resolved; {
		case name == nil:
			return Step{Action: ResolveJoin}
		case name.OwnAddr != "":
			return Step{Action: UseResolvedAddr}
		case state.hasNoCluster() || state == Rejected:
			return Step{Action: Idle}
		}
		r.notes.announced = false
	}
	switch {
	case state.hasNoCluster() && r.Search == ByName:
		return r.discoverByName()
	case state.hasNoCluster() && r.Search == ByList:
		return r.discoverByList()
	case state.hasNoCluster():
		return Step{Action: Join, Addrs: r.Join}
	case state == Rejected:
		// A rejected member serves no calls, so it needs no check for a split brain.
		r.notes.Rivalry = SplitBrainStatus{Checked: true}
		return r.rejoinStep()
	}
	if step, due := r.checkSplitBrain(); due {
		return step
	}
	return r.memberStep(state)
}

// discoverByName returns the step of an empty member that finds its peers through DNS. It joins
// replicas that have data. If there are none, it bootstraps a cluster with all replicas, as
// bootstrap.go describes.
func (r *decisionRound) discoverByName() Step {
	if r.answers.Resolved == nil {
		return Step{Action: ResolveJoin}
	}
	addrs := slices.Clone(r.answers.Resolved.Addrs)
	for _, p := range r.notes.promisedWith {
		// The other participants may have bootstrapped the cluster, and been removed from DNS
		// since.
		addrs = append(addrs, p.Addr)
	}
	if addrs = r.answers.unprobed(r.Addr, addrs); len(addrs) > 0 {
		return Step{Action: ProbePeers, Addrs: addrs}
	}
	if running := filterPeers(r.answers.Peers, func(p *PeerInfo) bool { return p.ProcessID != r.ProcessID && p.hasCluster() && p.HasData }); len(running) > 0 {
		r.notes.Sees, r.notes.agreedSince = [16]byte{}, time.Time{}
		if voters := r.votersIfLate(running); voters != nil {
			return Step{Action: Bootstrap, Voters: voters}
		}
		return r.join(running)
	}
	if r.archiveListingDue() {
		return Step{Action: ListArchive}
	}
	f := r.bootstrapView().decide()
	r.notes.Sees = f.proposal
	unpromised := f.agreed && f.proposal != r.Lineage
	waited := trueFor(&r.notes.agreedSince, unpromised, r.Now)
	if step, ok := r.restoreStep(f.voters, f.begun); ok {
		return step
	}
	switch {
	case f.ignoresUnreachable && f.voters != nil:
		return waitFor("the archive has no data after all, so every replica of %s must answer", strings.Join(r.Join, ", "))
	case slices.ContainsFunc(f.voters, func(m kv.Member) bool { return m.ID == r.ID }):
		return Step{Action: Bootstrap, Voters: f.voters}
	case f.voters != nil:
		return waitFor("%s are bootstrapping the cluster", peerlist.Format(f.voters...))
	case unpromised && (r.Lineage == [16]byte{} || waited > r.timeout(timeouts.KeepPromise)):
		r.notes.promisedWith, r.notes.agreedSince = f.participants, (time.Time{})
		if f.ignoresUnreachable {
			// The unreachable addresses must be checked again in each round, so do not remember the
			// participants.
			r.notes.promisedWith = nil
		}
		return Step{Action: Promise, Lineage: f.proposal}
	}
	return waitFor("a new cluster is bootstrapped once all replicas of %s answer that they are empty: %s", strings.Join(r.Join, ", "), f.waitReason)
}

// discoverByList returns the step of an empty member that has a static list of peers. It joins
// listed members that have data. It bootstraps a cluster only if every listed member answers, has
// no data, and has the same list. A majority is not enough, because the unreachable member may be
// the one with the data. Only a restore from the archive may ignore some unreachable members.
func (r *decisionRound) discoverByList() Step {
	if step, due := r.probeAll(); due {
		return step
	}
	others := r.others()
	if running := filterPeers(others, func(p *PeerInfo) bool { return p.hasCluster() && (p.HasData || p.Cluster != r.ListClusterID) }); len(running) > 0 {
		return r.join(running)
	}
	if r.archiveListingDue() {
		return Step{Action: ListArchive}
	}
	initialMembers := sortedByID(r.List)
	missing, silent := r.bootstrapBlockers(others)
	begun := slices.ContainsFunc(others, func(p PeerInfo) bool { return p.hasCluster() && p.ID == initialMembers[0].ID })
	if initialMembers = slices.DeleteFunc(initialMembers, func(m kv.Member) bool { return slices.Contains(silent, m) }); len(missing) > len(silent) ||
		(len(silent) > 0 && !mayIgnoreUnreachable(r.Archive, r.Voters, len(initialMembers), len(silent))) {
		initialMembers = nil
	}
	if step, ok := r.restoreStep(initialMembers, begun); ok {
		return step
	}
	if len(missing) > 0 {
		why := strings.Join(missing, ", ")
		if len(silent) > 0 && r.Archive == UsedArchive {
			why += "; start them, or replace them in every list" + restoreQuorumHint(r.Archive, r.Voters)
		}
		if slices.ContainsFunc(others, r.hasOtherToken) {
			return waitFor("%w: %s", kv.ErrWrongCluster, why)
		}
		return waitFor("a new cluster is bootstrapped once every listed member answers that it is empty: %s", why)
	}
	return Step{Action: Bootstrap, Voters: r.List}
}

// join returns the step that asks the running members to add this one. If they belong to different
// clusters and none is clearly the right one, the step has an error instead.
func (r *decisionRound) join(running []PeerInfo) Step {
	running, err := chooseClusterToJoin(running, r.Voters > 0)
	if err != nil {
		return Step{Action: Join, Why: err}
	}
	return Step{Action: Join, Addrs: addresses(running)}
}

// archiveListInterval is how often an empty member lists its backup archive.
const archiveListInterval = 3 * time.Second

// archiveListingDue notes the outcome of this round's listing of the archive, if any, and reports
// whether to list it again.
func (r *decisionRound) archiveListingDue() bool {
	if l := r.answers.Archive; l != nil {
		r.notes.archiveListedAt, r.notes.archiveErr = r.Now, l.Err
	}
	return r.Archived && !r.Restoring && r.answers.Restore == 0 && r.Now.Sub(r.notes.archiveListedAt) >= archiveListInterval
}

// restoreStep returns a step if the archive keeps the member from bootstrapping an empty cluster:
// the archive cannot be listed, it has data that the member does not restore, or the initial member
// with the lowest ID must first decide whether to restore. initialMembers are sorted
// by ID, or nil if they are not ready. begun is true if the first of them has already bootstrapped
// the cluster.
func (r *decisionRound) restoreStep(initialMembers []kv.Member, begun bool) (_ Step, ok bool) {
	switch progress := r.answers.Restore; {
	case progress == RestoreHasData:
		return Step{Action: BootstrapAlone}, true
	case progress == RestoreFoundNothing:
		return Step{}, false
	case progress == RestoreRunning:
		return Step{Action: Idle}, true
	case r.Restoring:
		return Step{Action: CheckRestore}, true
	case r.notes.archiveErr != nil && !begun:
		return Step{Action: Wait, Why: r.notes.archiveErr}, true
	case !r.Restores || initialMembers == nil || begun:
		return Step{}, false
	case initialMembers[0].ID == r.ID:
		return Step{Action: Restore}, true
	}
	return waitFor("%s decides whether the new cluster begins with the data in the archive", initialMembers[0].ID), true
}

// rejoinStep returns the step of a member whose data directory the cluster has rejected. It asks
// the members that know a leader to add the directory again. If its data has no history ID, it
// stops instead, because it cannot prove that the data belongs to their cluster.
func (r *decisionRound) rejoinStep() Step {
	if r.Lineage == [16]byte{} && !r.AtMostFirstEntry {
		return Step{Action: Retire, Why: r.Out}
	}
	if step, due := r.probeAllAndLeaders(); due {
		return step
	}
	r.notes.lastOutcome = remainMember
	return Step{Action: Rejoin, Peers: filterPeers(r.others(), func(p *PeerInfo) bool { return r.sameHistoryAs(p) && p.Leader.ID != "" })}
}

// memberStep returns the step of a member that has a cluster, in the states Joining to Suspect. The
// leader chooses its role, so there is little to do while the cluster works. Without a leader, the
// member probes the others to find those that have moved. It also asks whether it is still a member
// (rejections.go), because raft does not notify a follower of its removal.
func (r *decisionRound) memberStep(state MemberState) Step {
	leaderless := trueFor(&r.notes.leaderlessSince, r.Leader == "", r.Now)
	longLeaderless := leaderless > r.timeout(timeouts.Leaderless)
	suspected := (r.Suspected || state == Suspect) && (r.notes.lastOutcome != remainMember || r.Now.Sub(r.notes.polledAt) > r.timeout(timeouts.InquireAgain))
	inquires := longLeaderless || suspected || r.answers.Inquiry != nil
	if !inquires && r.Unconfirmed == "" && r.notes.announced && leaderless <= r.timeout(timeouts.GreetAfter) {
		return r.steadyStateStep()
	}
	if step, due := r.probeAll(); due {
		return step
	}
	r.notes.announced = r.Addr != ""
	if step, due := r.confirmInitialMember(); due {
		return step
	}
	switch {
	case (inquires || r.Unconfirmed != "") && r.bootstrapAbandoned():
		return Step{Action: Abandon, Why: errors.New("the other initial members of this cluster are gone, and it never had data: start this member again")}
	case r.joinedDeadCluster():
		return Step{Action: Abandon, Why: errors.New("the cluster was gone before this member received anything: start it again, so that the replicas restore from the archive")}
	case inquires:
		return r.handleRejection(longLeaderless)
	case r.Unconfirmed != "":
		return Step{Action: Introduce, Peers: filterPeers(r.others(), func(p *PeerInfo) bool { return p.HasData && p.Cluster == r.Cluster })}
	}
	return Step{Action: Idle}
}

// steadyStateStep returns the step of a member in a working cluster. A leader periodically looks
// for replicas with another history ID, because two clusters under one DNS name would otherwise
// never notice each other.
func (r *decisionRound) steadyStateStep() Step {
	switch {
	case r.Gate == GateClosed && r.NotReadyReason != "":
		return Step{Action: CheckGate}
	case r.Search == ByList:
		return r.scanList()
	case r.Search != ByName || r.Now.Sub(r.notes.scannedAt) < r.timeout(timeouts.ScanName):
		return Step{Action: Idle}
	case r.Leads && r.answers.Resolved == nil:
		return Step{Action: ResolveJoin}
	case r.Leads:
		if nonMembers := r.unprobedNonMembers(r.answers.Resolved.Addrs); len(nonMembers) > 0 {
			return Step{Action: ProbePeers, Addrs: nonMembers}
		}
	}
	r.notes.scannedAt = r.Now
	for _, p := range filterPeers(r.answers.Peers, r.hasOtherHistory) {
		return Step{Action: ReportOthers, Why: fmt.Errorf("%s at %s has the data of another bootstrap, with another lineage; stop the replicas of the wrong one, and empty their directories", p.ID, p.At)}
	}
	return Step{Action: ReportOthers}
}

// scanList periodically looks for members in Settings.List that belong to another cluster, for
// example because they once ran as single stores.
func (r *decisionRound) scanList() Step {
	every := timeouts.ScanName
	if len(r.Members) < len(r.List) {
		every = timeouts.ScanList
	}
	var listed, others []string
	for _, m := range r.List {
		listed = append(listed, m.Addr)
	}
	switch nonMembers := r.unprobedNonMembers(listed); {
	case r.Now.Sub(r.notes.scannedAt) < r.timeout(every):
		return Step{Action: Idle}
	case len(nonMembers) > 0:
		return Step{Action: ProbePeers, Addrs: nonMembers}
	}
	r.notes.scannedAt = r.Now
	for _, p := range filterPeers(r.answers.Peers, r.hasOtherHistory) {
		others = append(others, p.ID+" at "+p.At)
	}
	switch {
	case others != nil:
		return Step{Action: ReportOthers, Why: fmt.Errorf("the listed members belong to different clusters: another cluster than that of %s runs on %s", r.ID, strings.Join(others, " and on "))}
	case r.Foreign != nil:
		return Step{Action: ReportOthers}
	}
	return Step{Action: Idle}
}

// unprobedNonMembers returns those of addrs that belong to no member of the cluster, and have not
// been probed in this round.
func (r *decisionRound) unprobedNonMembers(addrs []string) []string {
	return slices.DeleteFunc(r.answers.unprobed(r.Addr, addrs), func(addr string) bool {
		return slices.ContainsFunc(r.Members, func(m kv.Member) bool { return m.Addr == addr })
	})
}

// hasOtherHistory reports whether the peer has data of another cluster, or of another history ID.
func (r *decisionRound) hasOtherHistory(p *PeerInfo) bool {
	return p.hasCluster() && p.HasData && !r.sameHistoryAs(p)
}

// probeAll returns the next step towards probing every address at which there may be a member. due
// is false once all have been probed.
func (r *decisionRound) probeAll() (_ Step, due bool) {
	if r.Search == ByName && r.answers.Resolved == nil {
		return Step{Action: ResolveJoin}, true
	}
	addrs := r.answers.unprobed(r.Addr, r.addresses())
	return Step{Action: ProbePeers, Addrs: addrs}, len(addrs) > 0
}

// probeAllAndLeaders is like probeAll, but also probes the leaders that the peers report, because
// this member may not know their addresses.
func (r *decisionRound) probeAllAndLeaders() (_ Step, due bool) {
	if step, due := r.probeAll(); due {
		return step, true
	}
	var addrs []string
	for _, p := range r.others() {
		greeted := slices.ContainsFunc(r.answers.Peers, func(q PeerInfo) bool { return q.ID == p.Leader.ID })
		if p.Leader.ID != "" && p.Leader.ID != r.ID && r.sameHistoryAs(&p) && !greeted {
			addrs = append(addrs, p.Leader.Addr)
		}
	}
	addrs = r.answers.unprobed(r.Addr, addrs)
	return Step{Action: ProbePeers, Addrs: addrs}, len(addrs) > 0
}

func (r *decisionRound) addresses() []string {
	addrs := slices.Concat(r.Join, r.ReportedAddrs)
	if r.Search == ByName {
		addrs = slices.Concat(r.answers.Resolved.Addrs, r.ReportedAddrs)
	}
	for _, m := range slices.Concat(r.List, r.Members) {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// others returns the peers that have answered a probe, except those with this member's ID.
func (r *decisionRound) others() []PeerInfo {
	return filterPeers(r.answers.Peers, func(p *PeerInfo) bool { return p.ID != r.ID })
}

func waitFor(format string, args ...any) Step {
	return Step{Action: Wait, Why: fmt.Errorf(format, args...)}
}
