package archiver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/store"
)

// leaderlessBaseDelay is how long a member without a leader waits before it takes a base backup
// itself, because an election is usually quicker.
const leaderlessBaseDelay = 10 * time.Second

// startLeaderlessBase starts a base backup on a member that is not the leader, if chunks alone
// cannot archive what the member has applied.
func (w *writer) startLeaderlessBase(ctx context.Context) error {
	index, own := w.cfg.State.State().Index, w.listedTimeline(w.record.Timeline)
	switch {
	case w.plan != nil && (!w.plan.HasSuspectBase() || index <= w.plan.Timeline.SuspectUpTo || w.baseResult != nil):
	case w.baseResult != nil:
		_, p, err := w.planOwnRestore(ctx, w.record)
		if err == nil && p != nil && p.Index >= index { // another member has archived this state first
			w.reset()
		}
		return err
	case w.cfg.Failing.Pause(string(baseTask)) > 0:
	case (!w.flushesAlone.Load() && time.Since(w.began) < leaderlessBaseDelay) || (w.plan == nil && own.NewestObject() != nil && own.NewestObject().Index >= index):
		if w.plan == nil {
			w.record = nil // read the archive again, because another member may have added a base backup
		}
	default:
		if err := w.checkNotSuperseded(ctx); err != nil {
			return err
		}
		w.startBase(ctx)
	}
	return nil
}

// startBase uploads a base backup in the background. The result arrives on w.baseResult.
func (w *writer) startBase(ctx context.Context) {
	if w.lastUploaded == nil {
		// The next chunk will begin where the backup ends, so keep the log from there on.
		size, _ := w.cfg.State.Size()
		w.retainer.setExtraBytes(size)
		w.retainer.retainFrom(w.boundaries.newest().state.Index)
	}
	done, own := make(chan *catalog.Object, 1), w.record
	ctx, cancel := context.WithCancel(ctx)
	w.baseResult, w.cancelBase = done, cancel
	w.lastUploadedCopy.Store(w.lastUploaded)
	w.jobs.Go(func() {
		var added *catalog.Object
		defer func() { // deferred, because a failure of the raft log ends the goroutine early
			cancel()
			done <- added
			if added != nil {
				w.wakeUp()
			}
		}()
		if o, err := w.uploadBase(ctx, own, w.awaitChunks); w.report(ctx, baseTask, err) {
			w.cfg.Logger.Info("base added to the archive", "timeline", own.Timeline, "revision", o.Revision, "bytes", o.Size)
			added = o
		}
	})
}

// awaitChunks waits until the uploaded chunks have reached the log index of the base backup o, or
// until no more chunks can be uploaded. A new leader continues from the newest base backup that has
// a checksum, so a backup that got its checksum ahead of the chunks would leave a gap.
func (w *writer) awaitChunks(ctx context.Context, o *catalog.Object) error {
	w.pendingBaseIndex.Store(o.Index)
	for poked := false; ; poked = true {
		if head := w.lastUploadedCopy.Load(); head == nil || head.Index >= o.Index {
			return nil
		}
		if !poked {
			w.wakeUp()
		}
		select {
		case <-w.stepDone:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// uploadBase uploads a base backup, reads it back, and stores its checksum once ready has returned.
// The backup verifies each of the state's files before it writes it.
func (u *Uploader) uploadBase(ctx context.Context, own *catalog.OwnerRecord, ready func(context.Context, *catalog.Object) error) (o *catalog.Object, err error) {
	var sum []byte
	err = u.cfg.Backup(ctx, u.hasUsableBase, func(info store.StreamInfo, write func(io.Writer) error) (err error) {
		var entry raft.Log
		if err := u.cfg.Log.GetLog(info.State.Index, &entry); err != nil {
			return fmt.Errorf("read the newest entry of the base: %w", err)
		}
		o = catalog.NewObject(own.Timeline, catalog.Base, u.encryptionKey, info.State, &entry)
		o.Name, o.Size = o.MakeName(), info.Bytes
		if err = u.raiseLayoutVersion(ctx, own, o); err == nil {
			sum, err = u.baseBucket.putBase(ctx, o, write)
		}
		return err
	})
	if err == nil {
		err = u.baseBucket.verifyBase(ctx, o, sum)
	}
	if err != nil {
		return nil, err
	}
	o.Modified = time.Now()
	if err := ready(ctx, o); err != nil {
		return nil, err
	}
	if err := u.baseBucket.putChecksum(ctx, o, sum); err != nil {
		return nil, err
	}
	return o, u.awaitListing(ctx, o)
}

// putRestoredBase uploads a base backup of a state that a restore has just replayed up to the last
// entry of the object end.
func (b *bucket) putRestoredBase(ctx context.Context, end *catalog.Object, state *store.Store, cluster [16]byte) (err error) {
	c, err := state.Checkpoint()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	stream := c.Reader(cluster)
	defer stream.Close()
	o := catalog.NewObject(end.Timeline, catalog.Base, catalog.KeyIDOf(b.cipher), c.State, &raft.Log{AppendedAt: end.At.Time()})
	o.Fingerprint, o.Size = end.Fingerprint, c.Info(cluster).Bytes
	o.Name, b = o.MakeName(), &bucket{inner: b.inner, cipher: b.cipher, extraDoublings: baseTimeoutDoublings}
	sum, err := b.putBase(ctx, o, func(w io.Writer) error {
		_, err := io.Copy(w, stream)
		return err
	})
	if err == nil {
		err = b.verifyBase(ctx, o, sum)
	}
	if err != nil {
		return err
	}
	return b.putChecksum(ctx, o, sum)
}

// putBase stores the backup that write writes, and returns the SHA-256 of the object.
func (b *bucket) putBase(ctx context.Context, o *catalog.Object, write func(io.Writer) error) ([]byte, error) {
	sent := sha256.New()
	err := b.put(ctx, o.Name, o.Size, func(w io.Writer) error {
		return b.encrypt(io.MultiWriter(sent, w), func(w io.Writer) error { return new(compressor).compress(w, o, write) })
	})
	return sent.Sum(nil), err
}

// verifyBase downloads a base backup that was just uploaded, and compares its SHA-256 with sum. If
// that fails, it deletes the backup.
func (b *bucket) verifyBase(ctx context.Context, o *catalog.Object, sum []byte) error {
	stored, d := sha256.New(), b.get(ctx, o.Name)
	defer d.close()
	_, err := io.CopyBuffer(stored, d, make([]byte, bufferBytes))
	if err == nil && !bytes.Equal(stored.Sum(nil), sum) {
		err = fmt.Errorf("%s differs from what was sent", o.Name)
	}
	if err != nil {
		b.delete(ctx, o.Name) // if this fails too, pruning deletes it
	}
	return err
}

func (b *bucket) putChecksum(ctx context.Context, o *catalog.Object, sum []byte) error {
	return b.putBytes(ctx, o.Name+catalog.ChecksumSuffix, fmt.Appendf(nil, "%x  %s\n", sum, path.Base(o.Name)))
}

// awaitListing waits until a bucket listing returns both the base backup o and its checksum.
func (u *Uploader) awaitListing(ctx context.Context, o *catalog.Object) error {
	for began, pause := time.Now(), 100*time.Millisecond; ; pause = min(2*pause, time.Second) {
		found := catalog.ParseMetadata(nil).NewTimelineObjects(o.Timeline)
		err := u.baseBucket.list(ctx, o.Timeline+catalog.BasesDir, o.Name[:len(o.Name)-1], found.Add)
		if slices.ContainsFunc(found.UsableBases(), func(listed *catalog.Object) bool { return listed.Name == o.Name }) {
			return nil
		}
		if time.Since(began) > checkInterval || wait.Pause(ctx, nil, pause) != nil {
			return cmp.Or(err, fmt.Errorf("%s was stored, but is not listed", o.Name))
		}
	}
}
