package timeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// Node is the member's view of the leadership. *consensus.Node implements it.
type Node interface {
	Leads(term uint64) bool
	Leader() (id, addr string, self bool)
	Leadership() context.Context
	Barrier(ctx, limit context.Context) error
	Append(ctx context.Context, raw []byte) (index uint64, err error)
}

// Config configures an Uploader.
type Config struct {
	ID      string
	Archive archive.Config // with its defaults filled in
	State   *store.Store
	Log     *raftlog.Guard
	Node    Node
	Dir     Dir
	Cluster func() [16]byte
	// Unfinished reports whether a new cluster has yet to raise its format, or to name its history.
	Unfinished func() bool
	// Signs makes the member leave signs of life while it leads, or knows no leader.
	Signs bool
	// Directories returns the IDs of the members' directories, this member's first. It returns nil until the
	// cluster knows this member's, and those of a majority of the voters.
	Directories func() [][16]byte
	// Backup calls fn with a backup of this member's state.
	Backup func(ctx context.Context, fn func(store.StreamInfo, func(io.Writer) error) error) error
	// Generation changes when the state is replaced.
	Generation func() uint64
	// Room returns by how many bytes the member's files can grow before the disk is nearly full.
	Room func() int64
	// Truncate asks for a snapshot, which deletes the part of the log that nobody holds.
	Truncate func()
	// LookBytes is after how many bytes of log a follower looks how far the archive has got.
	LookBytes int64
	// SmallPieces is for tests. It lowers the limits for chunks, bases and the log that is kept.
	SmallPieces bool

	Logger  *slog.Logger
	Failing *failing.Board
}

// limits contains sizes in bytes of log.
type limits struct {
	chunk int64 // at which a backlog is cut
	hold  int64 // how much a member keeps for the archive
	// A chunk costs a restore as much as its size, but at least leastCost because of the request. A new base is
	// not worth taking before a restore costs leastReplay.
	leastCost, leastReplay int64
}

// Uploader keeps a cluster's archive up to date while its member leads, knows no leader, or stops. On a follower, it keeps
// the part of the log that the archive lacks.
type Uploader struct {
	cfg        Config
	bucket     *bucket
	baseBucket *bucket
	reader     *reader
	key        catalog.KeyID
	limits     limits
	interval   time.Duration
	stops      stops
	hold       hold
	keys       keyProof
	atOpen     raft.Log // the index and the term of the newest entry at that time
	wake       chan struct{}
	// stopping is set once Shutdown has begun, and alone if no leader has relieved the member of its last writes.
	stopping, alone atomic.Bool
	untidy          atomic.Bool // the leader is doing work that keeps the next start cheap
	damagedOrigin   sync.Once

	mu     sync.Mutex // protects the fields below
	status archive.Status
	// done is the newest stop of which listings have shown all changes. Its time is when that last held for the whole state.
	done stop
	// inherited is the revision at which the member has begun to write.
	inherited kv.Revision
	// checked is like done, but a single listing has shown them all.
	checked      stop
	checkedIndex uint64 // where the archive has ended in that listing
	checks       int    // how often checked has been replaced
	errs         map[task]error
	lastFailure  error     // of an upload since the last one that has worked
	basedAt      time.Time // when a base has last been listed that no chunks could accompany
	view
	memo     memo
	known    catalog.Claims // from the latest listing
	listedAt time.Time      // when that began
}

// task is a kind of work, named by what a failure of it means.
type task string

const (
	uploadTask task = "could not upload to the archive"
	baseTask   task = "could not add a base to the archive"
	pruneTask  task = "could not delete old objects from the archive"
	followTask task = "could not read the archive"
	rivalTask  task = "could not look for other writers in the archive"
	signTask   task = "could not leave a sign of life in the archive"
	proofTask  task = "could not prove that the archive can be restored"
)

// New returns an Uploader. Call Applied once before Run.
func New(cfg Config) *Uploader {
	u := &Uploader{cfg: cfg, bucket: &bucket{inner: cfg.Archive.Bucket, cipher: cfg.Archive.Cipher}, interval: cfg.Archive.MaxLoss / 5 * 2,
		limits: limits{chunk: 4 << 20, hold: 1 << 30, leastCost: 32 << 10, leastReplay: 256 << 20},
		wake:   make(chan struct{}, 1), errs: map[task]error{}, known: catalog.IndexClaims(nil)}
	u.baseBucket, u.key = &bucket{inner: u.bucket.inner, cipher: u.bucket.cipher, slow: baseDoublings}, catalog.KeyOf(cfg.Archive.Cipher)
	u.reader, u.keys = &reader{bucket: u.bucket}, keyProof{bucket: u.bucket, changed: make(chan struct{}, 1)}
	if cfg.SmallPieces {
		u.limits = limits{chunk: 4 << 10, hold: 64 << 10, leastCost: 4 << 10, leastReplay: 64 << 10}
	}
	u.stops.every, u.stops.most = u.limits.chunk, int(4*u.limits.hold/u.limits.chunk)
	u.hold = hold{log: cfg.Log, room: cfg.Room, truncate: cfg.Truncate, applied: func() int64 { return u.stops.newest().bytes }, limit: u.limits.hold}
	if json.Unmarshal(cfg.Dir.ArchiveMemo(), &u.memo) != nil {
		u.memo = memo{}
	}
	if last, err := cfg.Log.LastIndex(); err == nil && last > 1 && cfg.Log.GetLog(last, &u.atOpen) == nil {
		u.atOpen.Data = nil
	}
	u.view = firstView(u.memo, u.restored().Origin)
	return u
}

// LeaseChanged must be called when an entry changes a lease, because the revision does not show that.
func (u *Uploader) LeaseChanged() { u.stops.leaseChanges.Add(1) }

// Applied must be called after each change of the state. bytes is the size of all entries applied since Open.
func (u *Uploader) Applied(st store.State, bytes int64) {
	if u.stops.add(st, bytes, u.cfg.Generation()) {
		u.poke()
	}
}

// Run works until ctx is done.
func (u *Uploader) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // a log that has failed ends the goroutine
	if first, err := u.cfg.Log.FirstIndex(); err == nil {
		u.hold.from(max(first, 1))
	}
	wg.Go(func() { u.hold.run(ctx) })
	saved := u.memo
	wg.Go(func() { u.remember(ctx, saved) })
	if u.cfg.Archive.RestoreEmpty {
		wg.Go(func() { u.keys.run(ctx, func(err error) { u.report(ctx, proofTask, err) }) })
	}
	led := time.Now() // when the member has last known a leader
	for f := (follower{Uploader: u, bytes: -u.cfg.LookBytes}); ctx.Err() == nil; {
		during, end := context.WithCancel(ctx)
		detach := context.AfterFunc(u.cfg.Node.Leadership(), end)
		leader, _, self := u.cfg.Node.Leader()
		//lint:ignore SA1019 replkv itself may use it
		usable := u.cfg.State.Refusal() == nil // otherwise it can only deliver its doubt
		switch term := u.cfg.State.State().CommandTerm; {
		case len(u.witnesses()) == 0:
		case u.cfg.Node.Leads(term) && u.cfg.Directories() != nil:
			for began := time.Now(); u.cfg.Unfinished() && time.Since(began) < min(u.interval/2, time.Second) && during.Err() == nil && !u.stopping.Load(); {
				wait.Retry(during, nil) // or its first claim and base would be outdated at once
			}
			f.noteLag()
			u.write(during, term)
			f = follower{Uploader: u, bytes: f.bytes}
		case self:
		case usable && (u.alone.Load() || leader == "" && time.Since(led) >= u.interval/4):
			f.noteLag()
			u.standIn(ctx)
			f = follower{Uploader: u, bytes: f.bytes}
		default:
			f.step(during)
		}
		if leader != "" {
			led = time.Now()
		}
		wait.Pause(during, u.wake, u.interval/8)
		detach()
		end()
	}
}

// standIn uploads what is committed until this member leads, or follows a leader that will do that.
func (u *Uploader) standIn(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { // the terms of elections that fail must not interrupt a base
		defer cancel()
		for ctx.Err() == nil {
			changed := u.cfg.Node.Leadership()
			if leader, _, self := u.cfg.Node.Leader(); self || leader != "" && !u.alone.Load() {
				return
			}
			wait.Pause(ctx, changed.Done(), u.interval)
		}
	})
	u.write(ctx, 0)
}

// witnesses returns what a claim records about the cluster. It is empty until this member knows one.
func (u *Uploader) witnesses() (out []string) {
	for _, id := range u.cfg.Directories() {
		out = append(out, catalog.Witness(id))
	}
	if lineage := u.cfg.State.State().Lineage(); lineage != [16]byte{} {
		out = append(out, catalog.Witness(lineage))
	}
	return out
}

// claims is like reader.claims, but accepts a bucket that has not been created yet.
func (u *Uploader) claims(ctx context.Context) (catalog.Claims, error) {
	began := time.Now()
	all, err := u.reader.claims(ctx)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		all, err = u.reader.include(ctx, all, u.remembered())
	}
	if err == nil {
		u.update(func(*archive.Status) { u.known, u.listedAt = all, began })
	}
	return all, err
}

func (u *Uploader) knownClaims() (all catalog.Claims, listedAt time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.known, u.listedAt
}

// report records the outcome of a task, unless ctx has cut it short. It returns true if the task has succeeded.
func (u *Uploader) report(ctx context.Context, t task, err error) bool {
	if err == nil || ctx.Err() == nil {
		u.cfg.Failing.Report(string(t), err)
		u.update(func(*archive.Status) {
			if u.errs[t] = err; t == uploadTask || t == baseTask {
				u.lastFailure = cmp.Or(u.errs[uploadTask], u.errs[baseTask])
			}
		})
	}
	return err == nil
}

// failed reports whether the latest attempt at a task has failed.
func (u *Uploader) failed(t task) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.errs[t] != nil
}

func (u *Uploader) update(fn func(*archive.Status)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	fn(&u.status)
}

func (u *Uploader) poke() { wait.Wake(u.wake) }
