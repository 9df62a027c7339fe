package archiver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file keeps a member with RestoreEmpty from serving old data after a start. While the member
// was down, empty members may have restored the archive. So it leads no calls until it has a proof
// that its cluster has not been replaced. Either the archive gives that proof, or a leader that
// serves, so that a rolling restart works while the bucket is down.
//
// An outage of the bucket takes nothing from a member that has its proof. Only a listing that shows
// a replacement does (replaced.go).

// attemptsInOpen keeps one failed request from failing the Open of a single store.
const attemptsInOpen = 3

var errUnproven = errors.New("the archive has yet to show that no restore has replaced this store")

// proof is what a member knows about a replacement of its cluster.
type proof struct {
	refusal  atomic.Pointer[error] // the result of Uploader.Refusal; written under mu
	answered chan struct{}         // closed when the archive has answered, or has failed attemptsInOpen times
	revoked  chan struct{}         // closed when successor is set

	mu        sync.Mutex // protects the fields below
	obtained  bool       // the member may have served calls
	successor string     // the timeline of the cluster that has replaced this one; it never changes once it is set
}

func newProof(obtained bool) *proof {
	p := &proof{
		answered: make(chan struct{}),
		revoked:  make(chan struct{}),
		obtained: obtained,
	}
	if !obtained {
		p.refusal.Store(&errUnproven)
	}
	return p
}

func (p *proof) get() (obtained bool, successor string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.obtained, p.successor
}

func (p *proof) pending() bool {
	obtained, successor := p.get()
	return !obtained && successor == ""
}

// note records the result of an attempt to get the proof.
func (p *proof) note(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.obtained || p.successor != "":
	case err == nil:
		p.obtained = true
		p.refusal.Store(nil)
	default:
		p.refusal.Store(new(fmt.Errorf("%w: %w", errUnproven, err)))
	}
}

// revoke records a replacement, and reports whether the member may have served calls.
func (p *proof) revoke(successor string) (obtained bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.successor == "" {
		p.successor = successor
		p.refusal.Store(new(replacedBy(successor)))
		close(p.revoked)
	}
	return p.obtained
}

// Refusal returns an error while this member must not serve calls as the leader, because a restore
// has replaced its cluster, or may have.
func (u *Uploader) Refusal() error {
	if why := u.proof.refusal.Load(); why != nil {
		return *why
	}
	return nil
}

func (u *Uploader) locks() bool { return u.cfg.Lock != nil && u.cfg.SoleVoter() }

// AwaitProof returns Refusal once the archive has answered, or a few attempts have failed, or ctx
// is done. It returns nil at once unless this member is to take a lock.
func (u *Uploader) AwaitProof(ctx context.Context) error {
	if !u.locks() {
		return nil
	}
	select {
	case <-u.proof.answered:
	case <-ctx.Done():
	}
	return u.Refusal()
}

// proveByArchive asks the archive until the member has its proof or a successor, or ctx is done.
func (u *Uploader) proveByArchive(ctx context.Context) {
	answered := sync.OnceFunc(func() { close(u.proof.answered) })
	defer answered()
	for attempt := 1; u.proof.pending(); attempt++ {
		err := u.askArchive(ctx)
		u.noteProof(err)
		if attempt == attemptsInOpen || errors.Is(err, archive.ErrInUse) {
			answered()
		}
		if !u.proof.pending() || wait.Pause(ctx, nil, time.Second) != nil {
			return
		}
	}
}

// proveByLeader tries linearizable reads on another leader, which serves none without its own proof.
func (u *Uploader) proveByLeader(ctx context.Context) {
	for u.proof.pending() && ctx.Err() == nil {
		changed := u.cfg.Node.Leadership()
		if leader, _, self := u.cfg.Node.Leader(); leader != "" && !self && u.readsThrough(ctx, changed) {
			u.noteProof(nil)
		}
		wait.Pause(ctx, changed.Done(), maxRetryPause)
	}
}

// readsThrough reports whether the present leader has served a read. Without the last condition, this
// member might have become the leader, and have served the read itself.
func (u *Uploader) readsThrough(ctx, leadership context.Context) bool {
	if u.cfg.Node.Barrier(ctx, leadership) != nil {
		return false
	}
	_, _, self := u.cfg.Node.Leader()
	return !self && leadership.Err() == nil
}

func (u *Uploader) noteProof(err error) {
	u.proof.note(err)
	if u.Refusal() == nil {
		u.cfg.Member.Proven()
		u.wakeUp()
	}
}

// askArchive returns nil if no restore has replaced this cluster, and none that is running can.
func (u *Uploader) askArchive(ctx context.Context) error {
	if _, err := u.readMetadata(ctx); err != nil { // a cluster that has been replaced must leave no marker
		return err
	}
	if u.locks() {
		lock := u.cfg.Lock
		if err := lock.acquire(ctx, func() {}); err != nil {
			return err
		}
		_, err := u.readMetadata(ctx) // the lock's previous holder may have restored the archive
		if err != nil {
			lock.Drop(ctx)
		}
		return err
	}
	meta, err := u.announce(ctx)
	if own := u.ownRecords(meta); err != nil || len(own) == 0 || !meta.HasNewerRestoreAttempt(own[0].Timeline) {
		return err
	}
	// That restore may have passed its last check for markers. Its leader then stores a record soon.
	u.proof.note(errors.New("a restore has begun, and may yet elect a leader"))
	if err := wait.Pause(ctx, nil, catalog.QuietPeriod); err != nil {
		return err
	}
	_, err = u.announce(ctx)
	return err
}

// announce uploads a liveness marker, and then lists the owner records. A restore does the opposite,
// so at least one of the two notices the other.
func (u *Uploader) announce(ctx context.Context) (catalog.Metadata, error) {
	if err := putLivenessMarker(ctx, u.bucket, newLivenessMarkerName()); err != nil {
		return catalog.Metadata{}, err
	}
	return u.readMetadata(ctx)
}

// Unlock lets the next process of a single store start without a wait. It must follow the end of
// Run. It does nothing if the archive may lack writes, because a process with this one's directory
// should then come first.
func (u *Uploader) Unlock(ctx context.Context) {
	u.mu.Lock()
	archived := u.verified.hasChangesOf(u.boundaries.newest())
	u.mu.Unlock()
	if u.cfg.Lock != nil && archived && u.Refusal() == nil && ctx.Err() == nil {
		u.cfg.Lock.release(ctx)
	}
}
