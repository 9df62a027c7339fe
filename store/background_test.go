package store

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// flushedStore returns a store with tables and value files.
func flushedStore(t *testing.T, o Options) *loader {
	l := memLoader(t, o)
	l.fill(2000)
	if err := l.s.eng.Load().flushAll(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return l
}

// TestUnreadableFile checks that Open and Scrub name a file that cannot be opened, and do not take
// it for damage.
func TestUnreadableFile(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, suffix := range []string{".sst", ".blob"} {
		for _, cause := range []syscall.Errno{syscall.EACCES, syscall.ESTALE, syscall.EAGAIN} {
			synctest.Test(t, func(t *testing.T) {
				fs := faultfs.New(disk.NewMem())
				l := flushedStore(t, Options{FS: fs, OnDamage: func() { t.Error("the state counts as damaged") }})
				check := func(what string, err error) {
					if !errors.Is(err, cause) || errors.Is(err, kv.ErrCorrupt) || !strings.Contains(err.Error(), suffix) {
						t.Errorf("%s with %v for %s: %v", what, cause, suffix, err)
					}
				}
				fault := faultfs.Fail(cause, faultfs.Of(faultfs.Read, suffix))
				fs.SetFault(fault)
				check("Scrub", l.s.Scrub(func(_, _ int64) error { return nil }))
				fs.SetFault(nil)
				if err := l.s.Close(); err != nil {
					t.Fatal(err)
				}
				fs.SetFault(fault)
				removed := fs.Count(faultfs.Remove)
				_, err := Open("state", l.s.opts)
				if check("Open", err); fs.Count(faultfs.Remove) != removed {
					t.Error("Open has removed files")
				}
				fs.SetFault(nil)
				l.open(l.s.opts)
			})
		}
	}
}

// badReads is a disk on which tables can be opened, but not read while err is set.
type badReads struct {
	disk.FS
	err      atomic.Pointer[error]
	attempts atomic.Int64
}

func (b *badReads) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return badFile{f, b}, nil
}

type badFile struct {
	vfs.File
	fs *badReads
}

func (f badFile) ReadAt(p []byte, at int64) (int, error) {
	if err := f.fs.err.Load(); err != nil && f.fs.attempts.Add(1) < 10_000 { // a tight loop would stop virtual time
		return 0, *err
	}
	return f.File.ReadAt(p, at)
}

// TestBackgroundRetries makes Pebble's own work fail for a minute.
func TestBackgroundRetries(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for name, c := range map[string]struct {
		what  string
		cause error
	}{
		"statistics, EIO":    {engine.StatisticsFail, syscall.EIO},
		"statistics, EACCES": {engine.StatisticsFail, syscall.EACCES},
		"compaction":         {engine.CompactionFail, errors.New("no error number")},
		"compaction, damage": {engine.CompactionFail, fmt.Errorf("%w: 1.sst", kv.ErrCorrupt)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				logger := slog.New(slog.NewTextHandler(&log, nil))
				fs, board := &badReads{FS: disk.NewMem()}, failing.NewBoard(logger)
				l := flushedStore(t, Options{FS: fs, Logger: logger, OnBackground: board.Report})
				dir := l.s.eng.Load().Dir
				if err := l.s.Close(); err != nil {
					t.Fatal(err)
				}
				if c.what == engine.StatisticsFail {
					fs.err.Store(&c.cause)
				}
				e, err := openDatabase(dir, l.s.opts, false, func(_ *database, err error) {
					if !errors.Is(c.cause, kv.ErrCorrupt) {
						t.Error(err)
					}
				})
				if err != nil {
					t.Fatal(err)
				}
				defer e.End()
				if c.what == engine.CompactionFail {
					synctest.Wait()
					fs.err.Store(&c.cause)
					for range 40 { // overlapping tables fill level 0
						if err := errors.Join(e.DB.Set([]byte{row.SpaceKey, 'k'}, nil, pebble.NoSync), e.DB.Flush()); err != nil {
							t.Fatal(err)
						}
					}
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				e.DB.NewSnapshot().Close() // needs Pebble's mutex
				listed := board.Lasting()
				if len(listed) == 0 || listed[0].What != c.what || !errors.Is(listed[0].Err, c.cause) || !strings.Contains(listed[0].Err.Error(), ".sst") {
					t.Errorf("listed: %v", listed)
				}
				if n, lines := fs.attempts.Load(), strings.Count(log.String(), "\n"); n < 10 || n > 300 || lines > 4 {
					t.Errorf("%d attempts, and %d lines in the log", n, lines)
				}
				fs.err.Store(nil)
				began := time.Now() // a read may hold the lock of apply, so only the retries may be delayed
				it, err := e.DB.NewIter(nil)
				for ok := err == nil && it.First(); ok; ok = it.Next() {
				}
				if err := errors.Join(err, it.Close()); err != nil || time.Since(began) > 0 {
					t.Errorf("reading all rows took %v: %v", time.Since(began), err)
				}
				time.Sleep(5 * engine.RetryPause)
				for _, f := range board.Lasting() {
					if f.What == c.what {
						t.Errorf("still listed: %v", f)
					}
				}
			})
		})
	}
}
