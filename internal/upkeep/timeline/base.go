package timeline

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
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
	done, own := make(chan *object, 1), l.claim
	ctx, cancel := context.WithCancel(ctx)
	l.basing, l.cancelBase = done, cancel
	l.stepHead.Store(l.head)
	l.jobs.Go(func() {
		var added *object
		defer func() { // a log that has failed ends the goroutine
			cancel()
			if done <- added; added != nil {
				l.poke()
			}
		}()
		if o, err := l.uploadBase(ctx, own, l.awaitChunks); l.report(ctx, baseTask, err) {
			l.cfg.Logger.Info("base added to the archive", "timeline", own.Timeline, "revision", o.revision, "bytes", o.size)
			added = o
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
func (u *Uploader) uploadBase(ctx context.Context, own *claim, ready func(context.Context, *object) error) (o *object, err error) {
	sent := sha256.New()
	err = u.cfg.Backup(ctx, func(info store.StreamInfo, write func(io.Writer) error) error {
		var entry raft.Log
		if err := u.cfg.Log.GetLog(info.State.Index, &entry); err != nil {
			return fmt.Errorf("read the newest entry of the base: %w", err)
		}
		o = newObject(own.Timeline, base, u.key, info.State, &entry)
		o.name, o.size = o.makeName(), info.Bytes
		if err := u.raiseLayout(ctx, own, o); err != nil {
			return err
		}
		return u.baseBucket.put(ctx, o.name, o.size, func(w io.Writer) error {
			return u.baseBucket.encrypt(io.MultiWriter(sent, w), func(w io.Writer) error { return new(encoder).compress(w, o, write) })
		})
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
	if err := u.baseBucket.putBytes(ctx, o.name+checksumSuffix, fmt.Appendf(nil, "%x  %s\n", sent.Sum(nil), path.Base(o.name))); err != nil {
		return nil, err
	}
	return o, u.awaitListing(ctx, o)
}

// awaitListing waits until a listing shows a base and its checksum.
func (u *Uploader) awaitListing(ctx context.Context, o *object) error {
	for began, pause := time.Now(), 100*time.Millisecond; ; pause = min(2*pause, time.Second) {
		found := claims{}.contents(o.timeline)
		err := u.baseBucket.list(ctx, o.timeline+basesDir, o.name[:len(o.name)-1], found.add)
		if slices.ContainsFunc(found.usableBases(), func(listed *object) bool { return listed.name == o.name }) {
			return nil
		}
		if time.Since(began) > checkInterval || wait.Pause(ctx, nil, pause) != nil {
			return cmp.Or(err, fmt.Errorf("%s was stored, but is not listed", o.name))
		}
	}
}
