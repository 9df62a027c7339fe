// Package timeouts lists every time that is a multiple of Config.ElectionTimeout, with its reason.
// A single request between members gets one timeout, and is not listed.
package timeouts

import "time"

// Multiple is a time in election timeouts.
type Multiple float64

// Of returns the time for an election timeout.
func (m Multiple) Of(electionTimeout time.Duration) time.Duration {
	return time.Duration(float64(m) * float64(electionTimeout))
}

// How often a member looks again. Each look is cheap, and the pause is short beside what it waits
// for.
const (
	PollMemory  Multiple = 1.0 / 100 // at its own memory, within a change of the members or the format
	PollWaiting Multiple = 1.0 / 20  // while a call or a campaign waits
	PollPeer    Multiple = 1.0 / 10  // at a peer that may have just started
	PollPeers   Multiple = 1.0 / 8   // at all peers, for an upgrade or a handover
	Round       Multiple = 1.0 / 4   // the loops that keep the members, and that watch a fault
	PollLeader  Multiple = 1.0 / 2   // raft may drop the notice of a new leader
)

// A busy application. Package busy explains the scheduling latency.
const (
	MaxAllowance  Multiple = 6        // added to a wait for a peer; with Stuck, still less than the default RequestTimeout
	LatencyMemory Multiple = 4        // answers and reports from the end of a peak arrive after it
	LongLatency   Multiple = 1.0 / 16 // worth a warning: calls take several times as long
	LogPeak       Multiple = 5        // more than LatencyMemory, so that one long wait is not logged
)

// Finding a place in the cluster.
const (
	GreetAfter      Multiple = 1  // without a leader: the others may have moved
	InquireAgain    Multiple = 1  // after an inquiry without a result, so that a wrong peer causes little traffic
	Leaderless      Multiple = 3  // longer than an election, so the member may have been removed
	JoinRequest     Multiple = 4  // the leader commits several entries, but the next address may answer sooner
	JoinAgain       Multiple = 2  // after a refusal that only an operator ends; each attempt costs an entry
	KeepPromise     Multiple = 10 // the initial members of that promise may still be writing the first entry
	ScanList        Multiple = 2  // a greeting of listed members that have not joined, while an operator is likely to wait for them
	ScanName        Multiple = 10 // a look-up and a greeting of strangers, only to find a second bootstrap
	ForgetRival     Multiple = 5  // LongElection: another cluster in the list that has had no leader for this long has lost its quorum
	ForgetRefusal   Multiple = 20 // twice ScanName: a refused peer that still runs has called again by then
	TwinProof       Multiple = 2  // the last answers of a process may arrive after its crash
	ResolveNewcomer Multiple = 2  // two look-ups and greetings; less than JoinRequest
	BeListed        Multiple = 30 // by default 30 s, for which name servers often keep an answer that lacks a new replica
	Raise           Multiple = 2  // one request to each member, and a commit
)

// Votes.
const (
	Gone Multiple = 3 // several heartbeats and one new connection have failed, so the member is not running
	// MaxLag is how old the newest data of a member may be while it keeps up. The leader measures
	// that with up to twice the real lag, and a pause of one timeout is no fault.
	MaxLag     Multiple = 2
	Steady     Multiple = 2  // before a promotion: a member that keeps up only for a moment would stall commits
	PassOn     Multiple = 2  // with AvoidLeading, between two transfers
	PassOnBack Multiple = 30 // the same after an election: the followers may have had a reason to replace the other member
)

// Stopping.
const (
	AnswerEarly  Multiple = 1.0 / 4 // before its deadline, so that the caller still learns why a change was not made
	LastLook     Multiple = 1.0 / 2 // at the members that remain; a running one answers sooner
	FirstStream  Multiple = 2       // for a successor to win its election, connect, and open an append stream
	NextStream   Multiple = 1.0 / 2 // for the leader to replace that stream; it sends at least every two heartbeats
	Resign       Multiple = 2       // left at the end of Shutdown, for LastLook, a transfer of the leadership, and to yield the vote
	LeaveAlone   Multiple = 1.0 / 4 // to close a store without peers
	LeaveFixed   Multiple = 3       // to transfer the leadership, and see the successor
	LeaveManaged Multiple = 12      // for three voters that hand over one after the other
	Succession   Multiple = 2       // for a leader to confirm that it has all that a stopping member has
)

// Replacing a leader that does not work.
const (
	NextCandidate Multiple = 1.0 / 8 // for a leader that is gone: the voter before this one may have noticed that later
	TieBreak      Multiple = 1.0 / 2 // for the first of two candidates to repeat its request and ask for votes; it may be unable to win
	SlowLeader    Multiple = 1.0 / 8 // the least delay of writes that counts as a fault
	SlowWrite     Multiple = 1.0 / 4 // a write to the log that predicts the next one
	// Distrust is how long a fault must last: longer than a pause that heartbeats survive. It
	// doubles with each leader that is replaced in a row, because the fault may not be the
	// leaders'.
	Distrust Multiple = 3
	Trust    Multiple = 10 // a leader that works this long ends the doubling
	Refuse   Multiple = 5  // a leader's requests are refused until an election can have taken place
	// CheckLinksAfter and CheckLinksWithin time the test of the other followers. Their sum must not
	// exceed Distrust.
	CheckLinksAfter, CheckLinksWithin Multiple = 1, 2
	// A replaced leader gets pre-votes only after CampaignDelay, for each time that it was
	// replaced, up to MaxCampaignDelay. It must stay electable, because it may later have the
	// only complete log.
	CampaignDelay, MaxCampaignDelay Multiple = 4, 12
	Probation                       Multiple = 600 // that delay applies for longer than most faults take to return
	StuckTransfer                   Multiple = 10  // a transfer takes one timeout, unless raft has lost track of it
)

// Comparing and repairing.
const (
	CompareChains                        Multiple = 5       // costs one small request to each member
	CompareDispute                       Multiple = 60      // reads data, and only a returning member can change the result
	FirstDataRetry, MaxDataRetry         Multiple = 10, 600 // doubles while a comparison of the data is owed and does not pass
	Hash                                 Multiple = 2       // to apply an index and hash it
	AnswerHash                           Multiple = 3       // Hash, and the request
	Judge                                Multiple = 6       // the peer makes a comparison of its own
	ReachIndex                           Multiple = 10      // either side of a repair may lag behind the other
	Tidy                                 Multiple = 10      // lists the directory
	TakeTurns                            Multiple = 2       // the longest random pause of two members that both need a repair
	MaxRepairRetry                       Multiple = 32      // each attempt may transfer the whole state
	FirstHandOverRetry, MaxHandOverRetry Multiple = 8, 256  // a transfer that fails holds up writes for a timeout
	NewEntry                             Multiple = 10      // a commit, perhaps after an election
	LogGrace                             Multiple = 2       // raft gets stuck if the leader repeats an append that the follower has deleted
	OfferAgain                           Multiple = 600     // a snapshot for which a follower had no space costs a checkpoint, but the next may be smaller
	AwaitRepair                          Multiple = 1.0 / 4 // a remote caller can ask another member instead
)

// The verdict.
const (
	SlowWrites     Multiple = 1 // as long as an outage would take to begin
	LongTransfer   Multiple = 2 // raft gives up after one
	Stuck          Multiple = 3 // a call that waits this long makes the member unavailable; more than LongTransfer
	SilentFollower Multiple = 3 // the leader sends an append every one to two heartbeat intervals
	RecentCall     Multiple = 3 // a member without a leader asks for votes every one to two timeouts
	Outage         Multiple = 4 // a failed leader is usually replaced before that
	LongElection   Multiple = 5 // two rounds of votes
)
