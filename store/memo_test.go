package store

import (
	"bytes"
	"errors"
	"fmt"
	iofs "io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

func numberedKey(i int) *command.Op { return setOp(fmt.Sprint("key", i), "v") }

// wantFilter checks that a store has a filter before any survey could run, and that this hides none
// of the keys.
func wantFilter(t *testing.T, s *Store, keys int) {
	t.Helper()
	x := s.eng.Load().index
	if x.TestHooks().Stats().FilterBytes == 0 {
		t.Fatal("there is no filter")
	}
	wantKeys(t, s, keys)
}

func wantKeys(t *testing.T, s *Store, keys int) {
	t.Helper()
	for i := range keys {
		if _, err := s.Get(string(numberedKey(i).Key), 0); err != nil {
			t.Fatalf("key %d: %v", i, err)
		}
	}
}

// TestMemoOutlivesItsState checks that a memo serves after a crash and on the receiver of a state,
// although keys have been created since.
func TestMemoOutlivesItsState(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		l := memLoader(t, Options{FS: fs})
		l.each(0, 5000, numberedKey)
		synctest.Wait()
		l.restartWith(func(memo []byte) []byte { return memo })
		l.each(5000, 6000, numberedKey)

		to := memLoader(t, Options{})
		install(t, l.s, to.s, streamFor(t, l.s, to.s)) // also writes the rows of all keys, so that only the filter finds them
		if n := to.s.eng.Load().index.TestHooks().Stats().SurveyedKeys; n > 5000 {
			t.Errorf("the receiver has surveyed %d keys", n)
		}
		wantFilter(t, to.s, 6000)

		crashed := &loader{tb: t}
		crashed.open(Options{FS: disk.CrashWith(fs, vfs.CrashCloneCfg{})})
		defer crashed.s.Close()
		if synctest.Wait(); crashed.s.eng.Load().index.TestHooks().Stats().SurveyedKeys > 5000 {
			t.Error("there was a survey after the crash")
		}
		wantFilter(t, crashed.s, 6000)
	})
}

// TestMemoIsSavedWhileRunning checks that a store which is never closed has a memo that is young
// enough to be used.
func TestMemoIsSavedWhileRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{SmallPieces: true})
		for i := range 600 {
			l.one(numberedKey(i % 20))
			synctest.Wait()
		}
		e, err := l.s.acquire()
		if err != nil {
			t.Fatal(err)
		}
		defer e.Release()
		if n := e.memos.Load(); n < 5 || n > 10 {
			t.Errorf("600 changes of 20 keys have saved the memo %d times", n)
		}
	})
}

// TestMemoFromTheFuture puts a memo beside an older state, as a copy of a running member's files
// might.
func TestMemoFromTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead, l := memLoader(t, Options{}), memLoader(t, Options{})
		ahead.each(10_000, 15_000, numberedKey)
		synctest.Wait()
		var memo []byte
		ahead.restartWith(func(b []byte) []byte { memo = b; return b })
		l.each(0, 100, numberedKey)
		l.restartWith(func([]byte) []byte { return memo })
		wantKeys(t, l.s, 100)
		if _, err := disk.ReadFile(l.s.opts.FS, l.s.memoPath(l.s.eng.Load()), 1<<30); len(memo) == 0 || !errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("the memo of %d bytes was not deleted: %v", len(memo), err)
		}
	})
}

// surveyed returns a store with 40,000 keys, and a memo with a filter for that many.
func surveyed(t *testing.T, o Options) *loader {
	l := memLoader(t, o)
	l.each(0, 40_000, numberedKey)
	l.restart()
	time.Sleep(time.Minute)
	l.restartWith(func(memo []byte) []byte { return memo })
	return l
}

func filterSize(s *Store) int { return s.eng.Load().index.TestHooks().Stats().FilterBytes }

// smallCache has space for the filter of 8,000 keys.
const smallCache = 256 << 10

// TestFilterSurvivesReplace receives a state as a repair does: beside the live one, and with a
// small cache.
func TestFilterSurvivesReplace(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		from, to := surveyed(t, Options{}), memLoader(t, Options{})
		in, err := to.s.Receive(bytes.NewReader(streamFor(t, from.s, to.s)))
		if err != nil {
			t.Fatal(err)
		}
		fresh, err := in.Open("fresh", Options{FS: to.s.opts.FS, CacheBytes: smallCache})
		if err != nil {
			t.Fatal(err)
		}
		if err := to.s.Replace(fresh); err != nil {
			t.Fatal(err)
		}
		if got, want := filterSize(to.s), filterSize(from.s); got != want {
			t.Errorf("the filter has %d bytes, and that of the sender %d", got, want)
		}
		wantKeys(t, to.s, 40_000)
	})
}

// TestSmallFilterIsReplaced checks that a member with a large cache does not keep the filter of one
// with a small cache.
func TestSmallFilterIsReplaced(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		from, to := surveyed(t, Options{CacheBytes: smallCache}), memLoader(t, Options{})
		install(t, from.s, to.s, streamFor(t, from.s, to.s))
		time.Sleep(time.Minute)
		if got, small := filterSize(to.s), filterSize(from.s); got < 2*small {
			t.Errorf("the filter has %d bytes, and that of the sender %d", got, small)
		}
	})
}
