package archiver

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

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// Node is the part of the member's raft node that an Uploader uses. *consensus.Node implements it.
type Node interface {
	Leads(term uint64) bool
	Leader() (id, addr string, self bool)
	Leadership() context.Context
	Sealed() bool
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
	// Records has the owner records that a restore has just read, so that the first upload need not
	// wait for them again. It may be nil.
	Records RecordCache
	// Initializing reports whether a new cluster has yet to upgrade its data format, or to commit
	// its history ID.
	Initializing func() bool
	// SoleVoter reports whether this member is its cluster's only voter.
	SoleVoter func() bool
	// MayHaveVanished reports whether another member has neither announced its stop, nor shown that it
	// still runs. It may ask that member.
	MayHaveVanished func(ctx context.Context, id string) bool
	// NeedsProof is true if the member must first show that no restore has replaced its cluster. See
	// proof.go.
	NeedsProof bool
	Member     Member
	// Lock is nil unless the member is a single store with RestoreEmpty. It may be held already.
	Lock *Lock
	// DirectoryID is the random ID of the member's data directory.
	DirectoryID [16]byte
	// DirectoryIDs returns the IDs of the members' data directories, this member's first. It
	// returns nil until the cluster has recorded this member's ID, and those of a majority of the
	// voters.
	DirectoryIDs func() [][16]byte
	// Backup calls fn with a backup of this member's state. While mayWait returns true, members
	// that need the state go first.
	Backup func(ctx context.Context, mayWait func() bool, fn func(store.StreamInfo, func(io.Writer) error) error) error
	// Generation returns a number that changes whenever the member's state is replaced, for example
	// by a snapshot.
	Generation func() uint64
	// FreeSpace returns by how many bytes the member's files can grow before the disk is nearly
	// full.
	FreeSpace func() int64
	// Truncate asks for a raft snapshot, which deletes the part of the log that is not pinned.
	Truncate func()
	// FollowerPollBytes is after how many bytes of applied log a follower checks how much of the
	// log has been archived.
	FollowerPollBytes int64
	// SmallLimits is for tests. It lowers the size limits for chunks, base backups and the retained
	// log.
	SmallLimits bool

	Logger  *slog.Logger
	Failing *failing.Board
}

// sizeLimits contains an Uploader's thresholds, in bytes of raft log.
type sizeLimits struct {
	chunkBytes       int64 // the size of the chunks in which a backlog is uploaded
	retainedLogBytes int64 // how much log a member keeps because the archive lacks it
	// These decide when a base backup is due. See the fields of the same names in
	// catalog.BasePolicy.
	minChunkCost, minReplayCost int64
}

// Uploader keeps a cluster's archive up to date while its member leads, knows no leader, or shuts
// down. On a follower, it retains the part of the raft log that the archive lacks.
type Uploader struct {
	cfg             Config
	bucket          *bucket
	baseBucket      *bucket
	reader          *reader
	encryptionKey   catalog.EncryptionKeyID
	limits          sizeLimits
	uploadInterval  time.Duration
	boundaries      boundaryTracker
	retainer        logRetainer
	decryption      decryptionCheck
	lastEntryAtOpen raft.Log // only its index and its term are used
	opened          time.Time
	proof           *proof
	wake            chan struct{}
	// stopping is set once the final flush has begun. flushesAlone is set if no other leader takes
	// over, so that this member must upload its last writes itself.
	stopping, flushesAlone atomic.Bool
	cleaningUp             atomic.Bool // pruning or a base backup is running that makes the next restore faster
	warnDamagedRecord      sync.Once

	mu     sync.Mutex // protects the fields below
	status archive.Status
	// archived is the newest state whose changes have all appeared in bucket listings. Its time is
	// when the archive last had all of the member's changes.
	archived chunkBoundary
	// inheritedRevision is the member's revision when it began to upload. The writes up to it were
	// made under earlier leaders.
	inheritedRevision kv.Revision
	// verified is like archived, but one single listing has returned all the objects that restore
	// it.
	verified      chunkBoundary
	verifiedIndex uint64 // the last archived log index in that listing
	verifyCount   int    // how often verified has been updated
	errs          map[backgroundTask]error
	lastFailure   error  // the error of a chunk or base backup upload that has not succeeded since
	rivalsErr     error  // why FinalUpload.checkRivals has failed, in Close or in Shutdown
	followed      string // the latest other member that was known to lead
	ledTerm       uint64 // the latest term in which this member has uploaded as the leader
	// baseListedAt is when the writer last continued from a base backup that had no chunks after
	// it, so that a backlog followed.
	baseListedAt time.Time
	archiveHealth
	saved    savedState
	metadata catalog.Metadata // from the latest listing
	listedAt time.Time        // when that listing began
}

// backgroundTask identifies a kind of background work. Its value is the message that is logged if
// the work fails.
type backgroundTask string

const (
	uploadTask           backgroundTask = "could not upload to the archive"
	baseTask             backgroundTask = "could not add a base to the archive"
	pruneTask            backgroundTask = "could not delete old objects from the archive"
	followTask           backgroundTask = "could not read the archive"
	concurrentWriterTask backgroundTask = "could not look for other writers in the archive"
	livenessTask         backgroundTask = "could not leave a sign of life in the archive"
	decryptionTask       backgroundTask = "could not prove that the archive can be restored"
)

// New returns an Uploader. Call Applied once before Run.
func New(cfg Config) *Uploader {
	u := &Uploader{cfg: cfg, bucket: &bucket{inner: cfg.Archive.Bucket, cipher: cfg.Archive.Cipher}, uploadInterval: cfg.Archive.MaxLoss / 5 * 2,
		limits: sizeLimits{chunkBytes: 4 << 20, retainedLogBytes: 1 << 30, minChunkCost: 32 << 10, minReplayCost: 256 << 20},
		wake:   make(chan struct{}, 1), errs: map[backgroundTask]error{}, metadata: catalog.ParseMetadata(nil)}
	u.baseBucket, u.encryptionKey = &bucket{inner: u.bucket.inner, cipher: u.bucket.cipher, extraDoublings: baseTimeoutDoublings}, catalog.KeyIDOf(cfg.Archive.Cipher)
	u.reader, u.decryption = &reader{bucket: u.bucket, recordCache: cfg.Records}, decryptionCheck{bucket: u.bucket, changed: make(chan struct{}, 1)}
	if cfg.SmallLimits {
		u.limits = sizeLimits{chunkBytes: 4 << 10, retainedLogBytes: 64 << 10, minChunkCost: 4 << 10, minReplayCost: 64 << 10}
	}
	u.boundaries.intervalBytes, u.boundaries.maxEarlier = u.limits.chunkBytes, int(4*u.limits.retainedLogBytes/u.limits.chunkBytes)
	u.retainer = logRetainer{log: cfg.Log, freeSpace: cfg.FreeSpace, truncate: cfg.Truncate, applied: func() int64 { return u.boundaries.newest().bytes }, limit: u.limits.retainedLogBytes}
	if json.Unmarshal(cfg.Dir.ArchiveMemo(), &u.saved) != nil {
		u.saved = savedState{}
	}
	if last, err := cfg.Log.LastIndex(); err == nil && last > 1 && cfg.Log.GetLog(last, &u.lastEntryAtOpen) == nil {
		u.lastEntryAtOpen.Data = nil
	}
	u.opened = time.Now()
	u.proof = newProof(!cfg.NeedsProof)
	if cfg.Lock != nil {
		cfg.Lock.useDirectory(cfg.DirectoryID)
	}
	u.archiveHealth = initialHealth(u.saved, u.loadRestoreRecord().Origin)
	return u
}

// LeaseChanged must be called when a log entry changes a lease. Such an entry must be archived,
// although it does not raise the revision.
func (u *Uploader) LeaseChanged() { u.boundaries.leaseChanges.Add(1) }

// Applied must be called whenever log entries have been applied, with the resulting state. bytes is
// the size of all entries applied since Open.
func (u *Uploader) Applied(st store.State, bytes int64) {
	if u.boundaries.add(st, bytes, u.cfg.Generation()) {
		u.wakeUp()
	}
}

// Run archives the member's log, or monitors the leader's archiving, until ctx is done.
func (u *Uploader) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // also stops the helpers if a failure of the raft log ends this goroutine early
	if first, err := u.cfg.Log.FirstIndex(); err == nil {
		u.retainer.retainFrom(max(first, 1))
	}
	wg.Go(func() { u.retainer.run(ctx) })
	saved := u.saved
	wg.Go(func() { u.saveStateLoop(ctx, saved) })
	if u.cfg.Archive.RestoreEmpty {
		wg.Go(func() { u.decryption.run(ctx, func(err error) { u.report(ctx, decryptionTask, err) }) })
		wg.Go(func() { u.proveByArchive(ctx) })
		wg.Go(func() { u.proveByLeader(ctx) })
		wg.Go(func() { u.awaitReplacement(ctx) })
	}
	led := time.Now() // when the member last knew a leader
	for f := (followerMonitor{Uploader: u, bytesAtPoll: -u.cfg.FollowerPollBytes}); ctx.Err() == nil; {
		during, end := context.WithCancel(ctx)
		detach := context.AfterFunc(u.cfg.Node.Leadership(), end)
		leader, _, self := u.cfg.Node.Leader()
		if leader != "" && !self {
			u.update(func(*archive.Status) { u.followed = leader })
		}
		proven, _ := u.proof.get()
		usable := u.cfg.State.Refusal() == nil // a member whose state cannot be read may only upload the marker of suspect backups
		switch term := u.cfg.State.State().CommandTerm; {
		case len(u.identityHashes()) == 0 || !proven:
		case u.cfg.Node.Leads(term) && u.cfg.DirectoryIDs() != nil:
			for began := time.Now(); u.cfg.Initializing() && time.Since(began) < min(u.uploadInterval/2, time.Second) && during.Err() == nil && !u.stopping.Load(); {
				wait.Retry(during, nil) // otherwise the first owner record and base backup would be outdated immediately
			}
			f.noteLag()
			u.write(during, term)
			f = followerMonitor{Uploader: u, bytesAtPoll: f.bytesAtPoll}
		case self:
		case usable && (u.flushesAlone.Load() || (leader == "" && time.Since(led) >= u.uploadInterval/4)):
			f.noteLag()
			u.uploadWithoutLeader(ctx)
			f = followerMonitor{Uploader: u, bytesAtPoll: f.bytesAtPoll}
		default:
			f.step(during)
		}
		if leader != "" {
			led = time.Now()
		}
		wait.Pause(during, u.wake, u.uploadInterval/8)
		detach()
		end()
	}
}

// uploadWithoutLeader archives committed entries on a member that is not the leader. It returns
// once this member leads, or follows a leader that will archive them.
func (u *Uploader) uploadWithoutLeader(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		// Cancel only when there is a leader, so that failed elections do not interrupt a base
		// backup.
		defer cancel()
		for ctx.Err() == nil {
			changed := u.cfg.Node.Leadership()
			if leader, _, self := u.cfg.Node.Leader(); self || (leader != "" && !u.flushesAlone.Load()) {
				return
			}
			wait.Pause(ctx, changed.Done(), u.uploadInterval)
		}
	})
	u.write(ctx, 0)
}

// identityHashes returns the hashes by which an owner record identifies this cluster: those of the
// directory IDs and of the history ID. It is empty until this member knows one of those IDs.
// Records from below format 3 have no history ID, so members find those by their directories.
func (u *Uploader) identityHashes() (out []string) {
	for _, id := range u.cfg.DirectoryIDs() {
		out = append(out, catalog.IdentityHash(id))
	}
	if lineage := u.cfg.State.State().Lineage(); lineage != [16]byte{} {
		out = append(out, catalog.IdentityHash(lineage))
	}
	return out
}

// readMetadata is like reader.readMetadata, but accepts a bucket that has not been created yet, and
// caches the result. With RestoreEmpty, it also stops a member that has been replaced.
func (u *Uploader) readMetadata(ctx context.Context) (catalog.Metadata, error) {
	began := time.Now()
	meta, err := u.reader.readMetadata(ctx)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing && u.proof.pending() { // a missing archive is no proof
		return meta, fmt.Errorf("%w; mount the archive, or create its directory if this store has never used it", err)
	}
	if err == nil || missing {
		meta, err = u.reader.loadRecords(ctx, meta, u.savedTimeline())
	}
	if err == nil && u.cfg.Archive.RestoreEmpty {
		err = u.stopIfReplaced(ctx, meta)
	}
	if err == nil {
		u.update(func(*archive.Status) { u.metadata, u.listedAt = meta, began })
	}
	return meta, err
}

func (u *Uploader) cachedMetadata() (meta catalog.Metadata, listedAt time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.metadata, u.listedAt
}

// report records the outcome of a task, unless the task failed because ctx was canceled. It returns
// true if the task has succeeded.
func (u *Uploader) report(ctx context.Context, t backgroundTask, err error) bool {
	if err == nil || ctx.Err() == nil {
		u.cfg.Failing.Report(string(t), err)
		u.update(func(*archive.Status) {
			u.errs[t] = err
			if t == uploadTask || t == baseTask {
				u.lastFailure = cmp.Or(u.errs[uploadTask], u.errs[baseTask])
			}
		})
	}
	return err == nil
}

// failed reports whether the latest attempt at a task has failed.
func (u *Uploader) failed(t backgroundTask) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.errs[t] != nil
}

func (u *Uploader) update(fn func(*archive.Status)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	fn(&u.status)
}

func (u *Uploader) wakeUp() { wait.Wake(u.wake) }

// AwaitBase waits until a listing has returned a base backup that this leader's writes follow, or
// ctx is done.
func (u *Uploader) AwaitBase(ctx context.Context) {
	u.await(ctx, func() bool { return !u.Status().Base.Time.IsZero() })
}

// maxRetryPause is the longest pause between two attempts at an upload for which a caller waits.
const maxRetryPause = 250 * time.Millisecond

// await keeps waking the uploader, with a backoff, until done returns true or ctx is done.
func (u *Uploader) await(ctx context.Context, done func() bool) {
	const poll = 10 * time.Millisecond
	for pause, next := poll, time.Now(); ctx.Err() == nil && !done(); wait.Pause(ctx, nil, poll) {
		if time.Now().Before(next) {
			continue
		}
		u.wakeUp()
		pause = min(2*pause, maxRetryPause)
		next = time.Now().Add(pause)
	}
}
