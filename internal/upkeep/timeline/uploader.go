package timeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// Node is the member's view of the leadership. *consensus.Node implements it.
type Node interface {
	Leads(term uint64) bool
	Leadership() context.Context
	Barrier(ctx, limit context.Context) error
}

// Config configures an Uploader.
type Config struct {
	Archive archive.Config // with its defaults filled in
	State   *store.Store
	Log     *raftlog.Guard
	Node    Node
	Dir     Dir
	// Signs makes the leader leave signs of life.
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

// Uploader keeps a cluster's archive up to date while its member is the leader. On a follower, it keeps the
// part of the log that the archive lacks.
type Uploader struct {
	cfg        Config
	bucket     *bucket
	baseBucket *bucket
	key        keyID
	limits     limits
	interval   time.Duration
	origin     origin
	stops      stops
	hold       hold
	wake       chan struct{}
	stopping   atomic.Bool // set by Finish

	mu     sync.Mutex // protects the fields below
	status archive.Status
	// done is the newest stop of which listings have shown all changes. Its time is when that last held for the whole state.
	done stop
	// checked is like done, but a single listing has shown them all.
	checked stop
	errs    map[task]error
	alarm   Alarm
	memo    memo
	known   claims // from the latest listing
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
		wake:   make(chan struct{}, 1), errs: map[task]error{}}
	u.baseBucket, u.key = &bucket{inner: u.bucket.inner, cipher: u.bucket.cipher, slow: 3}, keyOf(cfg.Archive.Cipher)
	if cfg.SmallPieces {
		u.limits = limits{chunk: 4 << 10, hold: 64 << 10, leastCost: 4 << 10, leastReplay: 64 << 10}
	}
	u.stops.every, u.stops.most = u.limits.chunk, int(4*u.limits.hold/u.limits.chunk)
	u.hold = hold{log: cfg.Log, room: cfg.Room, truncate: cfg.Truncate, applied: func() int64 { return u.stops.newest().bytes }, limit: u.limits.hold}
	if json.Unmarshal(cfg.Dir.ArchiveMemo(), &u.memo) != nil {
		u.memo = memo{}
	}
	if recorded := cfg.Dir.Origin(); recorded != nil && json.Unmarshal(recorded, &u.origin) != nil {
		cfg.Logger.Warn("the record of this member's restore is damaged, so the archive may show a fork")
		u.origin = origin{}
	}
	return u
}

// LeaseChanged must be called when an entry changes a lease, because the revision does not show that.
func (u *Uploader) LeaseChanged() { u.stops.leaseChanges.Add(1) }

// Applied must be called after each change of the state. bytes is the size of all entries applied since Open.
func (u *Uploader) Applied(st store.State, bytes int64) { u.stops.add(st, bytes, u.cfg.Generation()) }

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
		wg.Go(func() { u.prove(ctx) })
	}
	for f := (follower{Uploader: u, bytes: -u.cfg.LookBytes}); ctx.Err() == nil; {
		leadership := u.cfg.Node.Leadership()
		during, end := context.WithCancel(ctx)
		detach := context.AfterFunc(leadership, end)
		switch term := u.cfg.State.State().CommandTerm; {
		case u.cfg.Directories() == nil:
		case u.cfg.Node.Leads(term):
			u.lead(during, term)
			f = follower{Uploader: u, bytes: f.bytes}
		default:
			f.step(during)
		}
		wait.Pause(during, u.wake, u.interval/8)
		detach()
		end()
	}
}

// dirHashes returns what a claim records about the current members.
func (u *Uploader) dirHashes() (out []string) {
	for _, id := range u.cfg.Directories() {
		out = append(out, dirHash(id))
	}
	return out
}

func dirHash(id [16]byte) string { return digest("witness", id) } // the word is part of the archive's format

// claims is like readClaims, but accepts a bucket that has not been created yet.
func (u *Uploader) claims(ctx context.Context) (claims, error) {
	all, err := readClaims(ctx, u.bucket, u.knownClaims())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return all, err
	}
	u.update(func(*archive.Status) { u.known = all })
	return all, nil
}

func (u *Uploader) knownClaims() claims {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.known
}

// report records the outcome of a task, unless ctx has cut it short. It returns true if the task has succeeded.
func (u *Uploader) report(ctx context.Context, t task, err error) bool {
	if err == nil || ctx.Err() == nil {
		u.cfg.Failing.Report(string(t), err)
		u.update(func(*archive.Status) { u.errs[t] = err })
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

// Status does not block.
func (u *Uploader) Status() archive.Status {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := u.status
	s.Enabled, s.Lag = true, u.lag()
	s.Err = cmp.Or(u.errs[uploadTask], u.errs[baseTask], u.alarm.Err, keyAlarm(u.errs[proofTask]).Err, u.errs[pruneTask])
	return s
}

// lag must be called with u.mu held.
func (u *Uploader) lag() time.Duration {
	if !u.status.Uploading || u.done.hasChangesOf(u.stops.newest()) {
		return 0
	}
	return max(time.Since(u.done.at), time.Nanosecond)
}

// Alarm does not block.
func (u *Uploader) Alarm() Alarm {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.alarm.Err != nil {
		return u.alarm
	}
	return keyAlarm(u.errs[proofTask])
}

// flushPatience is how long Shutdown waits for the archive if it has no deadline.
const flushPatience = 10 * time.Second

// Finish uploads the last writes before the member stops. It ends in time to leave reserve to the rest of Shutdown, or
// half of the caller's time if that is less. The error says what the archive lacks.
func (u *Uploader) Finish(ctx context.Context, reserve time.Duration) error {
	patience := flushPatience
	if end, ok := ctx.Deadline(); ok {
		patience = max(time.Until(end)-reserve, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if u.stopping.Store(true); u.flush(ctx) {
		u.markSuccessors(ctx)
		return nil
	}
	s := u.Status()
	u.cfg.Logger.Warn("stopping although the archive lacks the newest writes", "lag", s.Lag, "error", s.Err)
	return fmt.Errorf("the archive lacks the writes of the last %v: %v", s.Lag.Round(time.Millisecond), cmp.Or(s.Err, errors.New("the upload has not finished")))
}

// flush waits until a listing of the archive shows all changes, if this member is the leader. It returns false if ctx is
// done first.
func (u *Uploader) flush(ctx context.Context) bool {
	for pause := 20 * time.Millisecond; ctx.Err() == nil; wait.Pause(ctx, nil, pause) {
		s := u.Status()
		u.mu.Lock()
		complete := u.checked.hasChangesOf(u.stops.newest())
		u.mu.Unlock()
		if s.Uploading && complete || !u.cfg.Node.Leads(u.cfg.State.State().CommandTerm) {
			return true
		}
		if u.poke(); s.Err != nil {
			pause = min(2*pause, time.Second)
		}
	}
	return false
}
