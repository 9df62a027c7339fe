package replkv

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/flight"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// Status describes a member and what it knows about its cluster.
type Status struct {
	ID, Addr string
	Cluster  [16]byte // ID of the cluster; zero until this member has joined one
	// Lineage names the history of this member's data. A cluster that is bootstrapped again has the
	// same ID, but another lineage. In a cluster of replkv-etcd that has begun with only a majority, it is
	// zero until each initial member has taken part.
	Lineage    [16]byte
	Role       string // "leader", "follower", "candidate" or "stopped"
	LeaderID   string // "" if no leader is known
	LeaderAddr string
	Term       uint64

	// Version is this member's version of replkv. Format is the cluster's format, and NewestFormat the
	// newest one that this member knows. See DB.Upgrade.
	Version              string
	Format, NewestFormat Format

	CommitIndex  uint64 // newest entry that this member knows to be committed
	AppliedIndex uint64 // newest entry applied to the state machine
	LastLogIndex uint64
	// LastContact is when this member last heard from the leader. It is zero if it never has, and the
	// current time on the leader itself.
	LastContact time.Time
	// LastElection is the most recent change of leader that this member has noticed.
	LastElection Election

	Revision          Revision // of this member's state
	CompactedRevision Revision
	SweptRevision     Revision // this member has freed the space of compacted history up to this revision
	Leases            int      // number of leases in this member's state
	Watchers          int      // active Watch loops on this member
	MaxWatches        int      // Config.MaxWatches
	StateBytes        int64    // on disk
	LogBytes          int64    // total size of the entries in the log
	QuotaBytes        int64    // Config.QuotaBytes
	// QuotaExceeded is true while this member refuses writes that make the state grow (ErrQuota). The
	// quota that was exceeded may be the leader's; see Config.QuotaBytes.
	QuotaExceeded bool
	// Disk is "ok", "full" (nearly out of bytes or inodes, so writes may be refused), "stalled" (a write hangs or is
	// waiting for flushes) or "failed".
	Disk string

	MembershipIndex uint64 // index of the newest configuration that this member has applied
	Members         []MemberStatus
	// MayVote is false until this member is certain that its directory is complete.
	MayVote bool
	// CertificateExpires is when the certificate that this member presents to its peers expires. It is
	// zero if there is no certificate, and with Config.Secret.
	CertificateExpires time.Time
	// CertificateWarning is how long before that the warnings begin: a quarter of its lifetime, but at most 30 days.
	//
	// Health becomes Degraded once 7 days or a quarter of the lifetime are left, whichever is shorter.
	CertificateWarning time.Duration
	// ExpiringCredentials has the names and expiry times of the credentials that clients have used on this member in the last tenth
	// of their life. A name stays for 25 hours after that use, or until a renewed credential has taken its place.
	ExpiringCredentials map[string]time.Time

	// Failing lists the background work, such as snapshots, that has kept failing for 10 s or more.
	// It is retried.
	Failing []Failure

	Scrub      ScrubStatus
	Comparison ComparisonStatus
	Repair     RepairStatus
	Archive    archive.Status
	Health     Health
	Err        error // the error that stopped the store; nil while the store is running

	// ProcessorWait is the longest time for which a goroutine has waited for a processor, in the samples of the last four
	// election timeouts. A call takes a few such waits; see docs/sizing.md.
	//
	// A call through package client takes about twice as many waits, and a cached Get in a single store none. The log warns if
	// the wait stays above a sixteenth of ElectionTimeout. Deadlines, TTLs and MaxStaleness do not grow with the wait. At a
	// wait of 0.3 s, moving a vote takes 20 s. A client's first call, its Updates with several reads, and Updates of one key
	// from several members then come close to RequestTimeout.
	ProcessorWait time.Duration
	// ExpiryDelay is how long the most overdue lease or key with a TTL has waited for its deletion. It is 0 on a follower.
	ExpiryDelay time.Duration
}

// Failure describes background work that keeps failing.
type Failure struct {
	What  string // for operators, such as "could not compact history"
	Err   error  // of the latest attempt
	Since time.Time
}

// Election describes a change of leader.
type Election struct {
	At       time.Time // zero if there has been none since Open
	Term     uint64
	LeaderID string
	Reason   string // explanation for operators
	Planned  bool   // this member knows that the change is a transfer of leadership
}

// MemberStatus describes a member from the point of view of another member.
type MemberStatus struct {
	Member
	Spare bool // see AsSpare
	// Down is true if the member does not answer the leader. A follower knows this from the leader.
	// Without a leader, it is true if the member has not answered this one's latest request.
	Down bool
	// Up is true if the member is known to answer the leader. Both Up and Down are false until a new
	// leader has heard from the member, or has given up on it. Without a leader, Up is false.
	Up bool
	// Stopping is true if the member has announced its Shutdown to this one. It stays true until the
	// member has run again for three election timeouts.
	Stopping bool
	// LastError is the error from the most recent request to this member, or nil if it succeeded.
	LastError error
	// LastContact is when the member last responded to a request from this one. It is zero if it has
	// not responded since Open, and the current time for this member itself.
	LastContact time.Time
	// MatchIndex is the index of the newest log entry that the member is known to have, and Lag is how
	// many entries it may be missing. Both are set only on the leader. Until the member has accepted
	// entries from this leader, MatchIndex is 0, and Lag is therefore the whole log.
	MatchIndex, Lag uint64
	// Version and NewestFormat are as in Status, as the member has last reported them. They are zero if
	// it has not been heard from since Open.
	Version      string
	NewestFormat Format
	// Zone is the member's Config.Zone. The leader knows those of all members, but a follower may know only its own.
	Zone string
}

// Status returns what this member knows. It never blocks, and still works after the store has
// stopped.
func (db *DB) Status() Status {
	s, _ := db.status()
	return s
}

// status also returns the facts behind the verdict.
func (db *DB) status() (Status, *health.Facts) {
	st, now := db.state.State(), time.Now()
	s := Status{
		ID:                db.cfg.ID,
		Addr:              db.members.Addr(),
		Cluster:           db.dir.Identity.Cluster(),
		Role:              "stopped",
		AppliedIndex:      st.Index,
		Term:              db.node.Raft().CurrentTerm(),
		Revision:          st.Revision,
		CompactedRevision: st.Compacted,
		SweptRevision:     db.state.Swept(),
		Err:               db.Err(),
		MembershipIndex:   st.ConfigIndex,
		CommitIndex:       db.node.Raft().CommitIndex(),
		LastLogIndex:      db.node.Raft().LastIndex(),
		LastContact:       db.node.Raft().LastContact(),
		LastElection:      Election(db.node.LastElection()),
		MayVote:           db.members.MayVote() == nil,
		Disk:              db.disk(),
		Leases:            db.state.LeaseCount(),
		Watchers:          db.watches.Watchers(),
		MaxWatches:        db.cfg.MaxWatches,
		QuotaBytes:        db.cfg.QuotaBytes,
	}
	// raft's commit index starts at 0, and does not include an installed snapshot.
	s.CommitIndex = max(s.CommitIndex, s.AppliedIndex)
	if s.Cluster != [16]byte{} {
		s.Lineage = db.members.Lineage()
	}
	leads := false
	own := db.members.Peer(db.cfg.ID).Release
	s.Version, s.Format, s.NewestFormat = own.Version, st.Format(), own.Format
	if s.Err == nil {
		s.QuotaExceeded = db.quota.Refusal() != nil
		s.Role = role(db.node.Raft().State())
		s.LeaderID, s.LeaderAddr, leads = db.node.Leader()
		if leads && s.Addr != "" {
			s.LeaderAddr = s.Addr
		}
		s.StateBytes, _ = db.state.Size()
		s.LogBytes = db.dir.Log.BytesFrom(0)
	}
	if leads {
		s.LastContact = now
		s.ExpiryDelay = db.leases.Delay()
	}
	s.CertificateExpires, s.CertificateWarning = db.certificate.Expiry()
	if db.gate != nil {
		s.ExpiringCredentials = db.gate.Expiring()
	}
	members := db.node.Configuration().Servers
	for _, m := range members {
		n := db.members.Peer(string(m.ID))
		row := MemberStatus{
			Member:       Member{ID: string(m.ID), Addr: string(m.Address), Nonvoter: m.Suffrage != raft.Voter},
			Stopping:     n.Restarts(now, db.cfg.ElectionTimeout),
			LastError:    n.Err,
			LastContact:  n.Contact,
			Version:      n.Release.Version,
			NewestFormat: n.Release.Format,
			Zone:         n.Condition.Zone,
		}
		if known, ok := db.state.Member(row.ID); ok {
			row.Spare = known.Spare && row.Nonvoter
		}
		if row.ID == db.cfg.ID {
			row.LastContact, row.Zone, n.Matched = now, db.cfg.Zone, s.LastLogIndex
		}
		if leads {
			row.MatchIndex, row.Lag = n.Matched, s.LastLogIndex-min(n.Matched, s.LastLogIndex)
		}
		s.Members = append(s.Members, row)
	}
	s.Scrub = db.scrubStatus()
	s.Comparison = ComparisonStatus(db.checker.ComparisonStatus())
	s.Repair = RepairStatus(db.checker.RepairStatus())
	if db.uploader != nil {
		s.Archive = db.uploader.Status()
	}
	for _, f := range db.failing.Lasting() {
		s.Failing = append(s.Failing, Failure(f))
	}
	f := db.facts(&s, db.peerFacts(members))
	for i := range s.Members {
		s.Members[i].Down = f.Down(&f.Members[i])
		s.Members[i].Up = s.LeaderID != "" && slices.Contains(f.Leader.Up, s.Members[i].ID)
	}
	s.ProcessorWait = db.busy.Latency()
	v := health.Judge(f)
	s.Health = Health{State: HealthState(v.State), Reason: v.Reason, Cause: HealthCause(v.Cause), Advice: v.Advice, Link: health.TopicOf(v, f).Link()}
	return s, f
}

func (db *DB) disk() string {
	switch {
	case db.dir.Log.Err() != nil || db.state.Err() != nil:
		return "failed"
	case db.node.Pending() > db.busy.Allow(db.cfg.ElectionTimeout):
		return "stalled"
	case db.quota.DiskFull():
		return "full"
	}
	return "ok"
}

func role(s raft.RaftState) string {
	switch s {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Shutdown:
		return "stopped"
	}
	return "follower"
}

// Metrics contains counters that start at zero when the store is opened, and never decrease.
type Metrics struct {
	Writes      uint64 // successful operations
	WriteErrors uint64 // failed operations
	Reads       uint64 // Gets, and pages of Scans
	Overloaded  uint64 // operations refused because too much data was already queued

	Batches      uint64 // batches of this member's own writes
	Entries      uint64 // log entries proposed by this member as leader
	EntryBytes   uint64 // size of those entries
	ReadRounds   uint64 // confirmations of leadership for linearizable reads
	TxnConflicts uint64 // how often an Update had to rerun its function because data it had read had changed
	Applied      uint64 // log entries applied
	AppliedBytes uint64 // size of those entries

	LeaderChanges      uint64 // noticed by this member
	SnapshotsTaken     uint64 // snapshots that truncated the log
	SnapshotsSent      uint64 // snapshots sent to followers; counted when sending begins
	SnapshotsInstalled uint64 // snapshots received and installed

	// WatchDemotions counts how often a watch's queue was full, so that the watch had to continue from
	// the history on disk. No events are lost when this happens.
	WatchDemotions uint64

	// WriteLatency contains the durations of successful writes.
	WriteLatency Histogram
	// SyncLatency contains the durations of appends to this member's log.
	SyncLatency Histogram
	// ApplyLatency contains the time taken to apply each batch of committed entries.
	ApplyLatency Histogram
}

// Histogram counts durations. Counts[i] is the number of durations above Bounds[i-1], up to and
// including Bounds[i]. The last element of Counts is the number of durations above all bounds.
type Histogram struct {
	Bounds []float64 // shared; do not modify
	Counts []uint64
	Sum    float64 // seconds
}

// Metrics returns the current values of the counters. It never blocks, and still works after the
// store has stopped.
func (db *DB) Metrics() Metrics {
	c, n, w := &db.counts, &db.node.Counts, &db.writer.Counts
	return Metrics{
		Writes:             w.Done.Load(),
		WriteErrors:        w.Failed.Load(),
		Reads:              c.reads.Load(),
		Overloaded:         c.overloaded.Load() + w.Overloaded.Load() + db.session.Overloaded() + n.Overloaded.Load(),
		Batches:            db.session.Batches(),
		Entries:            n.Entries.Load(),
		EntryBytes:         n.EntryBytes.Load(),
		ReadRounds:         n.ReadRounds.Load(),
		TxnConflicts:       c.txnConflicts.Load(),
		Applied:            c.applied.Load(),
		AppliedBytes:       c.appliedBytes.Load(),
		WatchDemotions:     db.watches.Demotions(),
		LeaderChanges:      c.leaderChanges.Load(),
		SnapshotsTaken:     c.snapshotsTaken.Load(),
		SnapshotsSent:      c.snapshotsSent.Load(),
		SnapshotsInstalled: c.snapshotsInstalled.Load(),
		WriteLatency:       Histogram(w.Latency.Read()),
		SyncLatency:        Histogram(c.syncLatency.Read()),
		ApplyLatency:       Histogram(c.applyLatency.Read()),
	}
}

// counts holds the counters for Metrics.
type counts struct {
	reads, overloaded, txnConflicts                   atomic.Uint64
	applied, appliedBytes, leaderChanges              atomic.Uint64
	snapshotsTaken, snapshotsSent, snapshotsInstalled atomic.Uint64
	syncLatency, applyLatency                         flight.Latencies
}

// callCount rises with the reads and writes that this member takes part in.
func (db *DB) callCount() uint64 {
	return db.counts.applied.Load() + db.counts.reads.Load() + db.node.Counts.ReadIndexes.Load()
}
