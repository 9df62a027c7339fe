package store

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// superseded returns the number of rows in compacted segments that no reader needs. It is 0 after a
// complete removal.
func superseded(t *testing.T, s *Store) (n int) {
	t.Helper()
	e, err := s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Release()
	x := e.index
	edge := x.TestHooks().Stats().Edge
	if edge == 0 {
		return 0
	}
	for range row.Keys(e.DB, []byte{row.SpaceDeleted}, row.NumberKey(row.SpaceDeleted, edge+1), &err) {
		n++
	}
	if err != nil {
		t.Fatal(err)
	}
	count := func(rev uint64, key []byte) {
		v, err := x.Newest(key)
		if err == nil {
			v, _, err = row.VersionAt(e.DB, key, v, edge)
		}
		if err != nil {
			t.Fatal(err)
		}
		if v.Mod != rev || !v.Live() {
			n++
		}
	}
	for k := range row.Keys(e.DB, []byte{row.SpaceChange}, row.NumberKey(row.SpaceChange, edge+1), &err) {
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			t.Fatal(err)
		}
		count(rev, key)
	}
	for _, run := range x.Source().Layout().Runs {
		if lower, upper := run.ID.Bounds(); err == nil {
			for k, b := range row.All(e.DB, lower, upper, &err) {
				rev, _, err := row.SplitRunRow(b)
				if err != nil {
					t.Fatal(err)
				}
				count(rev, k[row.NumberKeyLen:])
			}
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// unsweeping returns a log whose janitor is stopped, so that a test can call the janitor's methods
// itself.
func unsweeping(t *testing.T) *leaseLog {
	l := newLeaseLog(t)
	l.s.janitor.stop()
	l.s.janitor.ctx = context.Background()
	return l
}

func TestRevisionAt(t *testing.T) {
	l := unsweeping(t)
	var revs []kv.Revision
	step := uint64(timeStep / 10) // the time in encodeEntry is ten times the index
	for range 40 {
		l.index += step - 1
		l.do(1, setK, setK)
		revs = append(revs, l.s.State().Revision)
	}
	at := func(i int) uint64 { return 10 * (1 + uint64(i+1)*step) }
	for i, rev := range revs {
		for _, ms := range []uint64{at(i), at(i) + 9, at(i+1) - 1} {
			if got, err := l.s.RevisionAt(ms); err != nil || got != rev {
				t.Errorf("at %d ms: %d, %v; want %d", ms, got, err, rev)
			}
		}
	}
	if got, err := l.s.RevisionAt(at(0) - 1); got > 1 || err != nil {
		t.Errorf("before the first change: %d, %v", got, err)
	}
	l.want(command.OK, 1, &command.Op{Kind: command.Compact, Revision: uint64(revs[20])})
	for _, remove := range []bool{false, true} {
		if remove {
			if err := l.s.eng.Load().index.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := l.s.RevisionAt(at(20)); got != 0 || err != nil {
			t.Errorf("at a compacted revision: %d, %v", got, err)
		}
		if got, err := l.s.RevisionAt(at(21)); got != revs[21] || err != nil {
			t.Errorf("at the first revision that is not compacted: %d, %v; want %d", got, err, revs[21])
		}
	}
}

// TestLateCompactionWaits checks that a removal does not touch history that is compacted after the
// removal has begun, because watchers may still have to read it.
func TestLateCompactionWaits(t *testing.T) {
	l := unsweeping(t)
	l.do(1, setK)
	compacted := l.s.State().Revision
	e := l.s.eng.Load()
	e.SetRemoving(uint64(compacted))
	l.do(1, &command.Op{Kind: command.Delete, Key: setK.Key})
	l.do(1, &command.Op{Kind: command.Compact, Revision: uint64(compacted) + 1})
	if err := e.index.TestHooks().Settle(t.Context(), uint64(compacted)); err != nil {
		t.Fatal(err)
	}
	if _, err := e.index.TestHooks().DropSegments(); err != nil {
		t.Fatal(err)
	}
	page, err := l.s.Changes(ChangesQuery{After: compacted, MaxEvents: 9, MaxBytes: 99, MaxScanned: 99, Compacted: true, Want: every})
	if err != nil || len(page.Changes) != 1 {
		t.Errorf("%+v, %v: the deletion is missing", page, err)
	}
}

// TestInterruptedRemoval checks that an interrupted removal continues after a restart.
func TestInterruptedRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{FS: disk.NewMem(), SmallPieces: true}
		l := leaseLogOf(t, openWith(t, o))
		l.s.janitor.stop()
		for range 100 {
			l.do(1, setK)
		}
		rev := uint64(l.s.State().Revision)
		l.do(1, &command.Op{Kind: command.Compact, Revision: rev})
		if err := l.s.eng.Load().index.TestHooks().Settle(t.Context(), rev); err != nil {
			t.Fatal(err)
		}
		if err := l.s.Close(); err != nil {
			t.Fatal(err)
		}
		s := openWith(t, o)
		if superseded(t, s) == 0 {
			t.Fatal("nothing was left to remove")
		}
		time.Sleep(2 * sweepDelay)
		synctest.Wait()
		if n := superseded(t, s); n > 0 {
			t.Errorf("%d rows were never removed", n)
		}
	})
}

// TestSegmentBeginsWithChange checks that an entry without changes does not begin a segment, even
// if the newest segment was overfull after a crash. If it did, the new segment's row would be
// missing when the previous segment is settled.
func TestSegmentBeginsWithChange(t *testing.T) {
	fs := disk.NewMem()
	l := leaseLogOf(t, openWith(t, Options{FS: fs, SmallPieces: true}))
	l.s.janitor.stop()
	for range 20 {
		l.do(1, setK)
	}
	if err := l.s.eng.Load().DB.Flush(); err != nil { // unlike Store.Flush, this does not write any rows of the index
		t.Fatal(err)
	}
	s := openWith(t, Options{FS: disk.CrashWith(fs, vfs.CrashCloneCfg{}), SmallPieces: true})
	s.janitor.stop()
	x := s.eng.Load().index
	segments := x.TestHooks().Stats().Segments
	if !x.TestHooks().Stats().SegmentFull {
		t.Fatal("the newest segment is not overfull")
	}
	st := s.State()
	if err := s.Advance(st.Index+1, st.Term); err != nil {
		t.Fatal(err)
	}
	if n := x.TestHooks().Stats().Segments; n != segments {
		t.Errorf("%d segments instead of %d", n, segments)
	}
}

// TestSettleEndsOnStop checks that settle ends once the janitor is stopped, because Close waits for it.
func TestSettleEndsOnStop(t *testing.T) {
	l := leaseLogOf(t, openWith(t, Options{FS: vfs.NewMem(), SmallPieces: true}))
	l.s.janitor.stop()
	for range 500 {
		l.do(1, setK)
	}
	rev := uint64(l.s.State().Revision)
	l.do(1, &command.Op{Kind: command.Compact, Revision: rev})
	if err := l.s.eng.Load().index.TestHooks().Settle(l.s.janitor.ctx, rev); !errors.Is(err, kv.ErrClosed) {
		t.Errorf("settle returned %v after the janitor was stopped, want %v", err, kv.ErrClosed)
	}
}

// TestLargeGarbage checks that large values are removed even if there are many more small ones.
func TestLargeGarbage(t *testing.T) {
	sweep.Heavy(t)
	l := leaseLogOf(t, openWith(t, Options{FS: vfs.NewMem(), SmallPieces: true}))
	small := 0
	add := func(n int) {
		for range n {
			small++
			l.do(1, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "small/%d", small)})
		}
	}
	add(2000)
	for i := range 20 {
		l.do(1, &command.Op{Kind: command.Set, Key: []byte("large"), Value: noise(uint64(i), 100_000)})
		add(1)
	}
	l.do(1, &command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
	if err := l.s.Sweep(); err != nil { // the janitor may also do this before Reclaim is called
		t.Fatal(err)
	}
	reclaim(t, l.s, 1_000_000)
}
