package archiver

import (
	"context"
	cryptorand "crypto/rand"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

const (
	// lockTimeout allows for a predecessor that takes 30 s to stop, and is then killed.
	lockTimeout = 2*catalog.QuietPeriod + livenessInterval
	// lockPollInterval is the shortest pause between two listings of a process that waits.
	lockPollInterval = 500 * time.Millisecond
)

// inUseError is archive.ErrInUse. It also matches kv.ErrDirLocked, whose text would mislead.
type inUseError struct{}

func (inUseError) Error() string { return archive.ErrInUse.Error() }

func (inUseError) Unwrap() []error { return []error{archive.ErrInUse, kv.ErrDirLocked} }

// Lock lets only one process of a single store use an archive. It is not safe for concurrent use.
//
// A bucket has no atomic operation, so the lock consists of liveness markers. A process uploads a
// marker, and then lists all markers. Of two processes that do so, at least one sees the other. The
// holder uploads a new marker at every livenessInterval, and deletes the markers when it ends. After
// a crash, they expire within catalog.QuietPeriod.
//
// No write waits for the bucket, so a holder that is paused or cut off can lose the lock without
// knowing. replaced.go deals with that case.
type Lock struct {
	bucket *bucket
	log    *slog.Logger
	// prefixes has the beginnings of the names of this process's markers. New markers get the last one.
	prefixes  []string
	firstSeen map[string]time.Time // when a listing has first returned each marker of another process
	held      bool
}

// NewLock returns a Lock that is not held.
func NewLock(b archive.Bucket, log *slog.Logger) *Lock {
	return &Lock{
		bucket:    &bucket{inner: b},
		log:       log,
		prefixes:  []string{livenessDir + cryptorand.Text()[:16] + "-"},
		firstSeen: map[string]time.Time{},
	}
}

// useDirectory makes the markers of a data directory count as this process's own. The directory's
// file lock shows that no other process can still write them.
func (l *Lock) useDirectory(id [16]byte) { l.prefixes = append(l.prefixes, markerPrefix(id)) }

func (l *Lock) putMarker(ctx context.Context) (name string, _ error) {
	name = l.prefixes[len(l.prefixes)-1] + cryptorand.Text()
	return name, putLivenessMarker(ctx, l.bucket, name)
}

// markerListing is a listing of the liveness markers.
type markerListing struct {
	own    []archive.Object
	others []archive.Object
	// These fields describe others.
	anyNew  bool      // one of them was in no earlier listing
	expired bool      // this process has watched each of them for the quiet period
	newest  time.Time // by the bucket's clock; zero if the bucket lists no times
}

func (l *Lock) list(ctx context.Context) (markerListing, error) {
	began := time.Now()
	m := markerListing{expired: true}
	err := l.bucket.list(ctx, livenessDir, "", func(o archive.Object) error {
		if slices.ContainsFunc(l.prefixes, func(prefix string) bool { return strings.HasPrefix(o.Name, prefix) }) {
			m.own = append(m.own, o)
			return nil
		}
		m.others = append(m.others, o)
		if _, seen := l.firstSeen[o.Name]; !seen {
			l.firstSeen[o.Name] = time.Now()
			m.anyNew = true
		}
		m.expired = m.expired && began.Sub(l.firstSeen[o.Name]) >= catalog.QuietPeriod
		if o.Modified.After(m.newest) {
			m.newest = o.Modified
		}
		return nil
	})
	return m, err
}

// expiredBefore reports whether, by the bucket's clock, the markers of other processes had expired
// when this process uploaded the named one.
func (m *markerListing) expiredBefore(name string) bool {
	i := slices.IndexFunc(m.own, func(o archive.Object) bool { return o.Name == name })
	return i >= 0 && !m.newest.IsZero() && m.own[i].Modified.Sub(m.newest) > catalog.QuietPeriod
}

// acquire waits until the markers of all other processes are deleted or have expired. The local
// clock decides nothing. It only suggests when the bucket's clock is worth one question. It
// calls beforeWait before each pause.
func (l *Lock) acquire(ctx context.Context, beforeWait func()) error {
	began := time.Now()
	askedClock, logged := false, false
	for {
		m, err := l.list(ctx)
		if err != nil {
			return err
		}
		looksOld := !m.newest.IsZero() && time.Since(m.newest) > catalog.QuietPeriod+time.Second
		if m.expired || (looksOld && !askedClock) {
			askedClock = askedClock || !m.expired
			if err := l.try(ctx); err != nil || l.held {
				return err
			}
		}
		if time.Since(began) > lockTimeout {
			return inUseError{}
		}
		if !logged {
			l.log.Info("waiting for another process that uses the archive, or has crashed in the last 30 s")
			logged = true
		}
		beforeWait()
		if err := wait.Pause(ctx, nil, lockPollInterval+rand.N(lockPollInterval)); err != nil {
			return err
		}
	}
}

// try uploads a marker, and takes the lock unless a listing then shows a rival.
func (l *Lock) try(ctx context.Context) error {
	var m markerListing
	name, err := l.putMarker(ctx)
	if err == nil {
		m, err = l.list(ctx)
	}
	l.held = err == nil && !m.anyNew && (m.expired || m.expiredBefore(name))
	if !l.held {
		l.Drop(ctx)
	}
	return err
}

// check returns an error if another process has uploaded a marker since acquire.
func (l *Lock) check(ctx context.Context) error {
	m, err := l.list(ctx)
	if m.anyNew {
		l.held = false
	}
	if err == nil && !l.held {
		return inUseError{}
	}
	return err
}

// renew uploads markers until ctx is done. It may run beside check, which notices if they were missed.
func (l *Lock) renew(ctx context.Context) {
	for wait.Pause(ctx, nil, livenessInterval) == nil {
		_, _ = l.putMarker(ctx)
	}
}

// Drop deletes the markers of a process that has served no calls. It also works if ctx is done.
func (l *Lock) Drop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalListingTimeout)
	defer cancel()
	l.held = false
	m, _ := l.list(ctx)
	l.delete(ctx, m.own)
}

// release deletes all markers, unless another process has uploaded one. That process may be
// restoring data that lacks this one's last writes, and the markers then make its check fail.
func (l *Lock) release(ctx context.Context) {
	if !l.held {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, finalListingTimeout)
	defer cancel()
	if m, err := l.list(ctx); err == nil && !m.anyNew {
		l.delete(ctx, append(m.own, m.others...))
	}
}

// delete ignores errors, because a marker that stays only delays the next process.
func (l *Lock) delete(ctx context.Context, markers []archive.Object) {
	var names []string
	for _, o := range markers {
		names = append(names, o.Name)
	}
	_ = l.bucket.deleteAll(ctx, names)
}
