package timeline

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/store"
)

// longestBaseInterval is the longest time between two bases of a store that changes.
const longestBaseInterval = 24 * time.Hour

// needsBase reports whether a new base is due.
func (l *leader) needsBase() bool {
	if l.head == nil || l.doubtful || l.base.key != l.key || l.cfg.State.State().Format() > l.base.format {
		return true
	}
	interval := longestBaseInterval
	if retention := l.cfg.Archive.Retention; retention > 0 { // only what lies before a base can be deleted
		interval = min(interval, retention/2)
	}
	// Replaying a byte of log takes at least twice as long as loading a byte of a base.
	return l.cost > max(l.limits.leastReplay, l.base.size/2) || l.head.revision > l.base.revision && time.Since(l.base.modified) > interval
}

func (l *leader) startBase(ctx context.Context) {
	if l.head == nil { // the chunks will begin where the base ends
		size, _ := l.cfg.State.Size()
		l.hold.allow(size)
		l.hold.from(l.stops.newest().state.Index)
	}
	done, timeline := make(chan *object, 1), l.claim.Timeline
	l.basing = done
	l.stepHead.Store(l.head)
	l.jobs.Go(func() {
		o, err := l.uploadBase(ctx, timeline, l.awaitChunks)
		if l.report(ctx, baseTask, err) {
			l.cfg.Logger.Info("base added to the archive", "timeline", timeline, "revision", o.revision, "bytes", o.size)
			done <- o
			l.poke()
		} else {
			done <- nil
		}
	})
}

// awaitChunks waits until the chunks have reached a base, or cannot go on. Whoever reads the archive continues it
// from the newest base that has a checksum, so a base that overtook the chunks would leave a gap.
func (l *leader) awaitChunks(ctx context.Context, o *object) error {
	for poked := false; ; poked = true {
		if head := l.stepHead.Load(); head == nil || head.revision >= o.revision {
			return nil
		}
		if !poked {
			l.poke()
		}
		select {
		case <-l.stepped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// uploadBase uploads a backup, reads it back, and stores its checksum once ready has returned. The backup verifies
// each of the state's files before it writes it.
func (u *Uploader) uploadBase(ctx context.Context, timeline string, ready func(context.Context, *object) error) (o *object, err error) {
	sent := sha256.New()
	err = u.cfg.Backup(ctx, func(info store.StreamInfo, write func(io.Writer) error) error {
		var entry raft.Log
		if err := u.cfg.Log.GetLog(info.State.Index, &entry); err != nil {
			return fmt.Errorf("read the newest entry of the base: %w", err)
		}
		o = newObject(timeline, base, u.key, info.State, &entry)
		o.name, o.size = o.makeName(), info.Bytes
		return u.baseBucket.put(ctx, o.name, o.size, func(w io.Writer) error { return u.baseBucket.encrypt(io.MultiWriter(sent, w), write) })
	})
	if err != nil {
		return nil, err
	}
	stored, d := sha256.New(), u.baseBucket.get(ctx, o.name)
	defer d.close()
	if _, err = io.CopyBuffer(stored, d, make([]byte, bufferBytes)); err == nil && !bytes.Equal(stored.Sum(nil), sent.Sum(nil)) {
		err = fmt.Errorf("%s differs from what was sent", o.name)
	}
	if err != nil {
		u.baseBucket.delete(ctx, o.name) // if this fails too, pruning deletes it
		return nil, err
	}
	o.modified = time.Now()
	if err := ready(ctx, o); err != nil {
		return nil, err
	}
	return o, u.baseBucket.putBytes(ctx, o.name+checksumSuffix, fmt.Appendf(nil, "%x  %s\n", sent.Sum(nil), path.Base(o.name)))
}

// checkInterval is how soon the leader notices that the archive has lost something, for example because it was unmounted.
const checkInterval = 15 * time.Second

// checkArchive makes the leader read the archive again if a listing lacks the newest base, or a chunk that was sent since
// the last check. While the member stops, it checks at every step.
func (l *leader) checkArchive(ctx context.Context) error {
	if l.claim == nil || l.head == nil || !l.stopping.Load() && (l.basing != nil || time.Now().Before(l.checkAt)) {
		return nil
	}
	found := newContents(l.claim.Timeline)
	err := l.bucket.list(ctx, found.name+basesDir, l.base.name[:len(l.base.name)-1], found.add)
	if l.listed = max(l.listed, l.base.index); err == nil && l.listed < l.head.index {
		err = l.bucket.list(ctx, found.name+chunksDir, chunksFrom(found.name, l.listed+1), found.add)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	found.sort()
	l.checkAt, l.listed = time.Now().Add(checkInterval), found.reach(l.listed)
	hasBase := len(found.usableBases()) > 0
	l.update(func(*archive.Status) {
		if l.shown = (stop{}); hasBase && l.listed >= l.head.index {
			l.shown = l.done
		}
	})
	switch {
	case l.basing != nil: // the base in progress relies on the head
		return nil
	case !hasBase:
		l.cfg.Logger.Warn("the newest base has disappeared from the archive", "name", l.base.name)
	case l.listed < l.head.index:
		l.cfg.Logger.Warn("the archive lacks a chunk that it has accepted", "entry", l.listed+1)
	default:
		return nil
	}
	l.claim, l.head, l.base = nil, nil, nil
	l.update(func(s *archive.Status) {
		s.Newest, s.Base, l.done = archive.Point{}, archive.Point{}, stop{at: l.done.at}
	})
	return nil
}
