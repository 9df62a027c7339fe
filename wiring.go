package replkv

import (
	"cmp"
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/member/call"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/member/membership"
	"github.com/replkv/replkv/internal/member/peer"
	"github.com/replkv/replkv/internal/member/quota"
	"github.com/replkv/replkv/internal/member/read"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/member/sizing"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/transfer"
	"github.com/replkv/replkv/internal/member/watch"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/internal/serve/gate"
	"github.com/replkv/replkv/internal/upkeep/archiver"
	"github.com/replkv/replkv/internal/upkeep/certificate"
	"github.com/replkv/replkv/internal/upkeep/compactor"
	"github.com/replkv/replkv/internal/upkeep/integrity"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/transport"
)

// This file creates the parts of a member, in the order of their dependencies. A part receives
// only parts that exist already. The transport and the state call later parts, and get them in
// attachParts. The few other calls of a later part go through a closure or a method of DB, which
// looks that part up when it is called. Any part may get db.fatal, which stops the store, and
// db.background, which starts a goroutine.

// newDB returns a DB with the helpers that all parts share.
func newDB(cfg Config, guard *gate.Gate) *DB {
	db := &DB{
		cfg:     cfg,
		log:     cfg.Logger,
		began:   time.Now(),
		failing: failing.NewBoard(cfg.Logger),
		audit:   audit.New(cfg.Logger),
		gate:    guard,
		gone:    make(chan struct{}),
		backups: make(chan struct{}, maxBackups),
	}
	db.busy = busy.NewMeter(
		timeouts.MaxAllowance.Of(cfg.ElectionTimeout),
		timeouts.LatencyMemory.Of(cfg.ElectionTimeout),
		cfg.edges().Latency,
	)
	db.door = bridge.NewDoor(bridged{db})
	db.ctx, db.cancel = context.WithCancelCause(context.Background())
	db.serving, db.stopServing = context.WithCancelCause(db.ctx)
	return db
}

// dataDir describes the member's directory. Calls that need no running member, such as Restore, use it too.
func (c *Config) dataDir() datadir.Config {
	first := c.InitialCluster
	if c.Addr == "" {
		first = []Member{{ID: c.ID, Addr: datadir.LocalAddr}}
	}
	return datadir.Config{
		FS:          c.edges().FS,
		Dir:         c.Dir,
		LockTimeout: c.LockTimeout,
		Logger:      c.Logger,
		Failpoint:   c.edges().Failpoint,

		// These decide which cluster an empty directory belongs to.
		ID:      c.ID,
		Addr:    c.Addr,
		Token:   c.ClusterToken,
		First:   first,
		Join:    c.Join,
		Listed:  c.Peers != "",
		Wait:    c.waits(),
		Managed: c.Voters > 0,

		ServedFormat: c.servedFormat(),
		Archived:     c.Archive.Bucket != nil,
		Quota:        c.QuotaBytes,
		State: store.Options{
			CacheBytes:    c.CacheBytes,
			MemTableBytes: c.sizes().MemTable,
			SmallPieces:   c.edges().SmallPieces,
		},

		DefaultLog: c.defaultLog,
		LogStore:   c.openLogStore,
		Guard: raftlog.GuardOptions{
			TrailingBytes: c.TrailingLogBytes,
			Deadline:      c.WriteDeadline,
		},
	}
}

// openLogStore gives the result of Config.LogStore the type that package datadir knows.
func (c *Config) openLogStore(dir string) (raftlog.Store, error) { return c.LogStore(dir) }

// openDir opens the member's identity, its state and raft's log.
func (db *DB) openDir() (*datadir.Dir, error) {
	c := db.cfg.dataDir()
	c.Repairs = true
	c.OnMoved = db.fatal
	c.Guard.OnFatal = db.fatal
	c.State.OnFatal = db.fatal
	c.State.OnBackground = db.failing.Report
	return datadir.Open(c)
}

// newTransport creates the transport, which carries messages between members. It gets no request
// before its service is registered, which happens after raft has started.
func (db *DB) newTransport() (*transport.Transport, error) {
	id := db.dir.Identity.Recorded()
	return transport.New(transport.Config{
		ID:          db.cfg.ID,
		Addr:        cmp.Or(db.cfg.Addr, datadir.LocalAddr),
		Cluster:     db.dir.Identity.Cluster(),
		Incarnation: id.Incarnation,
		Since:       id.Since,
		Starts:      membership.Starts(id.Starts),
		Release:     db.cfg.release(),

		Dial:        db.cfg.Dial,
		DialOptions: db.cfg.PeerDialOptions,
		TLS:         db.cfg.PeerTLS,
		CAs:         db.cfg.PeerCAs,
		PeerID:      db.cfg.PeerID,
		Insecure:    db.cfg.InsecurePeers || db.cfg.Addr == "",
		Timeouts: transport.Timeouts{
			Heartbeat: db.cfg.ElectionTimeout,
			Confirm:   db.cfg.ElectionTimeout,
			// Calls have their own deadlines. This one ends requests whose caller no longer waits.
			Request: max(db.cfg.RequestTimeout, time.Minute),
		},
		PartBytes: db.cfg.sizes().Append(),

		Pace:    db.state.Pace,
		Refused: db.auditRefusedPeer,
		Busy:    db.busy,
		Logger:  db.log,
	})
}

// createParts creates the parts that need nothing but the directory and the transport. It starts none of them.
func (db *DB) createParts(start archiveStart) {
	// The FSM begins another generation when it replaces the state.
	db.generation.Store(&generation{ended: make(chan struct{})})
	db.events = newEvents(&db.cfg.Events, db.failing)
	db.node = db.newNode()
	db.turns.Leads = db.node.Leading // Updates that conflict take turns
	db.turns.WriteTime = db.node.WriteTime
	db.turns.Busy = db.busy
	db.lines.Revision = func() Revision { return db.state.State().Revision }
	db.lines.Busy = db.busy
	db.members = db.newMembers()
	db.handle = hint.LocalHandle(db.members)
	db.readers = wait.NewPool(db.ctx)
	db.certificate = certificate.NewWatch(db.cfg.ID, db.cfg.peerTLS(), db.log, db.failing)
	db.calls = db.newCalls()
	db.reads = db.newReads()
	db.quota = db.newQuota()
	db.leases = db.newLeases()
	db.session = db.newSession()
	db.writer = db.newWriter()
	db.watches = db.newWatches()
	remote := db.cfg.remoteSizes()
	db.uploads = budget.New(budget.Config{Bytes: remote.Uploads, SlowBytes: remote.SlowUploads})
	db.answers = budget.New(budget.Config{Bytes: remote.Answers, SlowBytes: remote.SlowAnswers})
	db.uploader = db.newUploader(start)
	demand := &transfer.Demand{ // transfers and comparisons slow down while callers are busy
		Calls:   db.callCount,
		Waiting: db.node.Committing,
	}
	db.fsm = db.newFSM(demand)
	db.checker = db.newChecker(demand)
	db.fsm.published() // tells the parts of the stored state
	db.attachParts()
}

// attachParts lets the transport and the state call the parts above them. Neither has done so yet:
// the transport's service is not registered, and raft has not started.
func (db *DB) attachParts() {
	db.trans.Attach(transport.Member{
		Handler:    db.newHandler(),
		Roster:     db.members,
		Node:       db.node,
		Disks:      db.quota,
		Checker:    db.checker,
		ProbeReply: db.probeReply,
		AwaitTurn:  db.awaitForwardedTurn,
		Overloaded: db.fsm.overloaded,
	})
	db.state.Observe(store.Observer{
		Members: db.members.Changed,
		Lease:   db.leaseChanged,
		Txn:     db.txnApplied,
	})
}

// newHandler creates the server of the other members' requests.
func (db *DB) newHandler() *peer.Handler {
	return peer.NewHandler(db.members, db.node, db.leases, write.MaxBatchBytes)
}

// newNode creates the raft node. Its Start receives three later parts: the FSM to apply entries,
// the manager of the members to decide whether this member may vote, and the observer.
func (db *DB) newNode() *consensus.Node {
	return consensus.New(consensus.Config{
		ID:                db.cfg.ID,
		Alone:             db.cfg.Addr == "",
		ElectionTimeout:   db.cfg.ElectionTimeout,
		HeartbeatInterval: db.cfg.HeartbeatInterval,
		RequestTimeout:    db.cfg.RequestTimeout,
		QueueBytes:        db.cfg.MaxInFlightBytes,
		TrailingLogBytes:  db.cfg.TrailingLogBytes,
		TrailingLogs:      db.cfg.edges().TrailingLogs,
		Now:               db.cfg.edges().Now,

		Dir:      db.dir,
		Log:      db.dir.Log,
		State:    db.state,
		Leases:   &db.state.LeaseTable,
		Peers:    db.trans,
		Failover: db.trans.Failover(), // the node registers here, to report on its leader

		AutoRestored: db.autoRestored,

		Busy:   db.busy,
		Logger: db.log,
		Ctx:    db.ctx,
		Go:     db.background,
		Fatal:  db.fatal,
	})
}

// newMembers creates the manager of the cluster's members.
func (db *DB) newMembers() *membership.Manager {
	return membership.New(membership.Config{
		ID:              db.cfg.ID,
		Addr:            db.cfg.Addr,
		Release:         db.cfg.release(),
		ServedFormat:    db.cfg.servedFormat(),
		ElectionTimeout: db.cfg.ElectionTimeout,
		RequestTimeout:  db.cfg.RequestTimeout,

		// These decide how this member finds its cluster.
		First:        db.cfg.InitialCluster,
		Join:         db.cfg.Join,
		Wait:         db.cfg.waits(),
		Names:        db.names(),
		FindAddr:     peerlist.IsUnknown(db.cfg.Addr),
		AutoRestore:  db.newAutoRestore(),
		MayBootstrap: db.cfg.mayBootstrap(),
		Unproven:     db.archiveRefusal,

		// These decide how the cluster changes.
		StaysAlone:   db.cfg.staysAlone(),
		AdmitAll:     db.cfg.InsecurePeers || db.cfg.Secret != "",
		OwnDial:      db.cfg.Dial != nil,
		AutoUpgrade:  db.cfg.AutoUpgrade,
		ReplaceAfter: db.cfg.ReplaceAfter,
		Voters:       db.cfg.Voters,
		AvoidLeading: db.cfg.AvoidLeading,
		Zone:         db.cfg.Zone,

		Dir:   db.dir,
		Peers: db.trans,
		Node:  db.node,

		Reopen:         func() { db.session.Reopen() },
		FirstCheckDone: func() bool { return db.checker.FirstCheckDone() },

		Audit:   db.audit,
		Busy:    db.busy,
		Logger:  db.log,
		Failing: db.failing,
		Ctx:     db.ctx,
		Go:      db.background,
		Fatal:   db.fatal,
	})
}

// names returns nil unless the member finds the other replicas by the names in Join.
func (db *DB) names() membership.Names {
	switch c := &db.cfg; {
	case c.Voters == 0 || len(c.Join) == 0:
		return nil
	case c.edges().Names != nil:
		return c.edges().Names
	case c.Dial != nil:
		return membership.PlainNames{}
	}
	return membership.SystemNames(db.ctx, db.cfg.Addr)
}

// newAutoRestore implements archive.Config.RestoreEmpty for several initial members. It returns nil
// without that.
func (db *DB) newAutoRestore() *membership.AutoRestore {
	if !db.cfg.autoRestores() {
		return nil
	}
	r := &archiver.AutoRestorer{
		Data:          archiver.NewDataCheck(db.cfg.Archive.Bucket),
		Archive:       db.cfg.Archive,
		DirectoryID:   db.dir.Identity.Recorded().Incarnation,
		Prepare:       db.dir.Prepare,
		Discard:       db.dir.Discard,
		Meter:         db.state.Transfers,
		Logger:        db.log,
		MayStartEmpty: db.cfg.dataDir().CheckMayStartEmpty,
	}
	return &membership.AutoRestore{
		Used:             r.Used,
		Restore:          r.Restore,
		Install:          func(s *store.Store) error { return db.fsm.installRestored(db.trans, s) },
		CheckNotReplaced: func(ctx context.Context) (time.Time, error) { return db.uploader.CheckNotReplaced(ctx) },
	}
}

// newCalls creates the source of deadlines and errors for calls.
func (db *DB) newCalls() *call.Calls {
	alone := db.cfg.Addr == ""
	return call.New(db.serving, db.cfg.RequestTimeout, alone, leaders{
		Node:        db.node,
		members:     db.members,
		trans:       db.trans,
		certificate: db.certificate,
		alone:       alone,
	})
}

// newReads creates the reader, which serves Get and Scan.
func (db *DB) newReads() *read.Reader {
	return read.New(read.Config{
		ElectionTimeout: db.cfg.ElectionTimeout,
		RemoteReads:     db.cfg.remoteSizes().Reads,
		Calls:           db.calls,
		Dir:             db.dir,
		Node:            db.node,
		Members:         db.members,
		Workers:         db.readers,
		Serving:         db.serving,
		Stopped:         db.stopped,
		Failed:          db.diskFailed,
		Replaced:        db.stateReplaced,
	})
}

// newQuota creates the quota, which refuses writes above the quota, or on a nearly full disk.
func (db *DB) newQuota() *quota.Quota {
	return quota.New(quota.Config{
		Bytes:         db.cfg.QuotaBytes,
		Archived:      db.cfg.Archive.Bucket != nil,
		MissedEntries: db.cfg.missedEntries,

		Dir:      db.dir,
		Node:     db.node,
		Peer:     db.members.Peer,
		Limit:    db.calls.Limit,
		Readers:  db.readers,
		OnChange: db.reportQuota,

		Busy:    db.busy,
		Logger:  db.log,
		Failing: db.failing,
		Ctx:     db.ctx,
	})
}

// newLeases creates the part that renews and ends leases.
func (db *DB) newLeases() *lease.Leases {
	return lease.NewLeases(lease.Config{
		Node:       db.node,
		State:      db.state, // the leases register here, to hear of changed leases
		Peers:      db.trans,
		Disks:      db.quota,
		Readers:    db.readers,
		ReadFailed: db.diskFailed,
		Archive:    db.leaseChanged,
		Suspended:  db.archiveRefusal,
		Failing:    db.failing,
		Ctx:        db.ctx,
	})
}

// newSession creates the session, which combines this member's writes into batches, and commits
// each batch once.
func (db *DB) newSession() *session.Writer {
	return session.New(session.Config{
		MaxQueued:   db.cfg.MaxInFlightBytes,
		FullBatch:   consensus.MaxEntryBytes,
		MaxBatch:    db.cfg.writeLimits().BatchBytes(),
		Open:        db.members.OpenSession,
		Commit:      db.commitOwn,
		Ended:       db.writeEnded,
		NetworkTime: db.node.NetworkTime,
		Busy:        db.busy,
	})
}

// newWriter creates the writer, which checks the writes of callers and clients, and may refuse or
// delay them.
func (db *DB) newWriter() *write.Writer {
	return write.New(write.Config{
		Limits:      db.cfg.writeLimits(),
		RemoteBytes: db.cfg.MaxInFlightBytes,
		Calls:       db.calls,
		Dir:         db.dir,
		Node:        db.node,
		Session:     db.session,
		Members:     db.members,
		Quota:       db.quota,
		Pacer:       &db.leases.Pacer,
		Await:       db.awaitWritable,
		Commit:      db.commitRemote,
		Logger:      db.log,
	})
}

// newWatches creates the hub, which serves Watch.
func (db *DB) newWatches() *watch.Hub {
	return watch.NewHub(history{db.dir, db.diskFailed}, watch.Limits{
		Watchers:     db.cfg.MaxWatches,
		QueueBytes:   db.cfg.sizes().WatchQueues,
		BacklogBytes: db.cfg.sizes().WatchBacklog,
	})
}

// newUploader creates the uploader, which writes the archive. It returns nil if the member has none.
func (db *DB) newUploader(start archiveStart) *archiver.Uploader {
	if db.cfg.Archive.Bucket == nil {
		return nil
	}
	node := archivingNode{leaders{Node: db.node, members: db.members}, db}
	table, _ := db.members.Table() // Status reports an error
	if len(table.Members) > 1 {    // the markers of the other members would keep this one out
		start.lock = nil
	}
	return archiver.New(archiver.Config{
		ID:                db.cfg.ID,
		Archive:           db.cfg.Archive,
		Records:           start.records,
		NeedsProof:        db.cfg.Archive.RestoreEmpty && !start.locked && db.members.Joined(),
		Member:            archiveMember{db},
		MayHaveVanished:   db.members.MayHaveVanished,
		Lock:              start.lock,
		DirectoryID:       db.dir.Identity.Recorded().Incarnation,
		FollowerPollBytes: db.cfg.SnapshotLogBytes / 4,
		SmallLimits:       db.cfg.edges().SmallPieces,

		Dir:          db.dir,
		State:        db.state,
		Log:          db.dir.Log,
		Node:         node,
		SoleVoter:    node.soleVoter,
		Cluster:      db.members.Cluster,
		Initializing: db.members.Unfinished,
		DirectoryIDs: db.members.Directories,
		FreeSpace:    db.quota.GrowthBytes,
		Backup:       db.withBackup,
		Generation:   db.stateGeneration,

		Truncate: func() { db.fsm.log.Ask() },

		Logger:  db.log,
		Failing: db.failing,
	})
}

// newFSM creates raft's FSM, which applies raft's entries to the state, and sends and installs
// snapshots.
func (db *DB) newFSM(demand *transfer.Demand) *fsm {
	var logBytes int64
	if first, err := db.dir.Log.FirstIndex(); err == nil {
		logBytes = db.dir.Log.BytesFrom(first)
	}
	return &fsm{
		ctx:    db.ctx,
		cfg:    &db.cfg,
		dir:    db.dir,
		node:   db.node,
		events: db.events,
		counts: &db.counts,

		// The FSM tells these parts of changes.
		members:  db.members,
		leases:   db.leases,
		watches:  db.watches,
		uploader: db.uploader,
		quota:    db.quota,
		log:      compactor.NewLog(db.cfg.SnapshotLogBytes, logBytes, db.quota),
		memory:   sizing.NewWarner(db.cfg.process, db.cfg.sizes(), db.log),

		feeds: transfer.Feeds{Commit: db.commitIndex},
		rate:  transfer.NewSendRate(db.cfg.SnapshotRateBytes, demand),

		applying:   wait.NewLock(),
		watch:      consensus.NewApplyWatch(db.state.Progress, db.applyStalled),
		generation: &db.generation,
	}
}

// newChecker creates the checker, which scrubs the state, compares it with those of the other
// members, and repairs it.
func (db *DB) newChecker(demand *transfer.Demand) *integrity.Checker {
	return integrity.New(integrity.Config{
		ID:              db.cfg.ID,
		ElectionTimeout: db.cfg.ElectionTimeout,
		ScrubInterval:   db.cfg.ScrubInterval,

		Dir:      db.dir,
		Node:     db.node,
		Peers:    db.members,
		States:   db.trans,
		FSM:      db.fsm,
		SendRate: db.fsm.rate,
		Demand:   demand,

		WriteNothing: db.writeNothing,

		Busy:    db.busy,
		Failing: db.failing,
		Logger:  db.log,
	})
}

// newObserver creates the observer, which tells these parts of the node's elections, followers and
// stalls.
func (db *DB) newObserver() observer {
	return observer{
		members: db.members,
		leases:  db.leases,
		feeds:   &db.fsm.feeds,
		events:  db.events,
		counts:  &db.counts,
		log:     db.log,
		changed: db.cfg.edges().Changed,
	}
}

// newCompactor returns the job that compacts the history. stored is the state as Open has found it.
func (db *DB) newCompactor(stored store.State) func(context.Context) {
	cfg := compactor.Config{
		Age:         db.cfg.HistoryAge,
		Revisions:   db.cfg.HistoryRevisions,
		Interval:    db.cfg.CompactionInterval,
		KeepsEvents: db.keepsAgedEvents.Load,
		Now:         db.cfg.edges().Now,
		Stored:      stored,
		State:       db.state,
		Node:        db.node,
		Failing:     db.failing,
	}
	return func(ctx context.Context) { compactor.Run(ctx, cfg) }
}
