package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// arrangeSteps settles the compacted history, and takes at most so many steps toward key order. It
// calls after after each.
func arrangeSteps(ctx context.Context, x *index.Index, steps int, after func() error) error {
	_, err := x.Remove(ctx, x.Compacted(), true)
	for more := true; more && err == nil && steps > 0; steps-- {
		if more, err = x.Arrange(ctx, false); err == nil && after != nil {
			err = after()
		}
	}
	return err
}

// arrange is arrangeSteps for a store whose janitor runs.
func arrange(t *testing.T, s *Store, steps int) {
	t.Helper()
	if err := s.janitor.ask(t.Context(), func(ctx context.Context, e *database) error { return arrangeSteps(ctx, e.index, steps, nil) }); err != nil {
		t.Fatal(err)
	}
}

// raiseTo raises the format in the entry after index.
func raiseTo(t testing.TB, s *Store, index *uint64, format kv.Format) {
	t.Helper()
	*index++
	if _, err := s.Apply([]Entry{encodeEntry(*index, command.Alone(&command.Op{Kind: command.Raise, Format: format}))}); err != nil || s.State().Format() != format {
		t.Fatal("the format was not raised", err)
	}
}

func layoutOf(s *Store) *row.Layout { return s.eng.Load().index.Source().Layout() }

// unlisted returns the number of rows in runs that the layout does not list.
func unlisted(t *testing.T, s *Store) (n int) {
	var err error
	for k := range row.Keys(s.eng.Load().DB, []byte{row.SpaceRun}, []byte{row.SpaceRun + 1}, &err) {
		if id, _, _ := row.SplitNumberKey(k); !layoutOf(s).Uses(row.RunID(id)) {
			n++
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// newStock returns a shop of format 4 that has runs with garbage, and changes that are ready to
// move.
func newStock(t *testing.T, o Options) *shop {
	s := newShop(t, o)
	raiseTo(t, s.s, &s.index, command.Format4)
	s.sell(8)
	s.compact()
	s.arrange(math.MaxInt)
	s.change("order/2", "-order/5")
	s.sell(14)
	s.change("order/10", "order/7")
	s.compact()
	return s
}

func (s *shop) arrange(steps int) {
	s.t.Helper()
	if err := arrangeSteps(s.t.Context(), s.x(), steps, nil); err != nil {
		s.t.Fatal(err)
	}
}

// beginMerge stops in the middle of a merge whose new run already serves some keys.
func (s *shop) beginMerge() {
	s.t.Helper()
	for i := 0; layoutOf(s.s).Merged == ""; i++ {
		if s.arrange(1); i == 1000 {
			s.t.Fatal("no merge takes several steps")
		}
	}
}

// newBigStock is like newStock, with enough in it for a long merge.
func newBigStock(t *testing.T, o Options) *shop {
	s := newStock(t, o)
	s.sell(40)
	s.compact()
	s.arrange(math.MaxInt)
	s.sell(160)
	s.change("order/20", "-order/21", "order/100")
	s.compact()
	return s
}

// wantTidy frees all space, and checks the items and that no other row is left.
func (s *shop) wantTidy(when string) {
	s.t.Helper()
	s.arrange(math.MaxInt)
	if err := s.x().Reclaim(s.t.Context(), 0); err != nil {
		s.t.Fatalf("Reclaim %s failed: %v", when, err)
	}
	if got := s.read(s.s); !maps.Equal(got, s.model()) {
		s.t.Fatalf("%s, the store has %q", when, got)
	}
	if gone, strays := superseded(s.t, s.s), unlisted(s.t, s.s); gone+strays > 0 {
		s.t.Fatalf("%s, %d replaced changes and %d rows of unlisted runs are left", when, gone, strays)
	}
}

// TestRunsAgainArranging cancels moves and merges.
func TestRunsAgainArranging(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	all := func(x *index.Index, ctx context.Context) error { return arrangeSteps(ctx, x, math.MaxInt, nil) }
	defragment := func(x *index.Index, ctx context.Context) error { return x.Reclaim(ctx, 0) }
	writes := func(s *shop) {
		s.change("order/1", "order/6", "-order/9", "order/22")
		s.sell(2)
		s.compact()
	}
	for _, c := range []struct {
		name    string
		run     func(*index.Index, context.Context) error
		every   int
		between func(*shop)
	}{
		{"arranging", all, 17, nil},
		{"with a restart between", all, 17, (*shop).restart},
		{"with writes between", all, 17, writes},
		{"defragmentation", defragment, 19, writes},
	} {
		t.Run(c.name, func(t *testing.T) {
			interrupt.Sweep(t, c.every, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				s := newStock(t, Options{FS: disk.NewMem(), SmallPieces: true})
				return interrupt.Job{
					Run: func() error { return c.run(s.x(), steps.Context(t.Context())) },
					Between: func() {
						if got := s.read(s.s); !maps.Equal(got, s.model()) {
							t.Errorf("after the interruption, the store has %q", got)
						}
						if c.between != nil {
							c.between(s)
						}
					},
					Restart: func() { s.restart(); s.wantTidy("after the restart") },
					Model:   s.model,
					Data:    func() map[string]string { return s.read(s.s) },
				}
			})
		})
	}
}

// TestCrashPointsOfArranging crashes after the disk operations of moves and merges. Each of their
// commits gets its own flush.
func TestCrashPointsOfArranging(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	// crashAfter returns how many operations there were.
	crashAfter := func(k int) (ops int) {
		synctest.Test(t, func(t *testing.T) {
			mem := disk.NewMem()
			fs := faultfs.New(mem)
			s := newStock(t, Options{FS: fs, SmallPieces: true})
			if _, err := s.s.Flush(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			before, e := fs.Ops(), s.s.eng.Load()
			var left atomic.Pointer[disk.Mem]
			fs.SetFault(func(faultfs.Op) error {
				if fs.Ops() >= before+k && left.Load() == nil {
					left.CompareAndSwap(nil, disk.Crash(mem, uint64(k)))
				}
				return nil
			})
			if err := arrangeSteps(flushing{t.Context(), e}, s.x(), math.MaxInt, e.Flush); err != nil {
				t.Fatal(err)
			}
			if ops = fs.Ops() - before; left.Load() == nil {
				return
			}
			s.o.FS = left.Load()
			s.restart()
			if got := s.read(s.s); !maps.Equal(got, s.model()) {
				t.Fatalf("after a crash at operation %d, the store has %q", k, got)
			}
			s.wantTidy(fmt.Sprint("after a crash at operation ", k))
		})
		return ops
	}
	n := crashAfter(1 << 30)
	t.Logf("%d operations", n)
	for by, k := stride(n, crashPoints()/2), 1; k <= n; k += by {
		crashAfter(k)
	}
}

// flushing is a context that flushes an engine whenever a job checks it.
type flushing struct {
	context.Context
	e *database
}

func (c flushing) Value(key any) any { // context.Cause calls it
	_ = c.e.Flush() // the job meets the same error
	return c.Context.Value(key)
}

func (c flushing) Err() error { return errors.Join(c.e.Flush(), c.Context.Err()) }

// TestWritesDuringMerge replaces keys on both sides of a merge's position, and then all of them.
func TestWritesDuringMerge(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for name, every := range map[string]int{"some": 7, "all": 1} {
		t.Run(name, func(t *testing.T) {
			s := newBigStock(t, Options{FS: disk.NewMem(), SmallPieces: true})
			s.beginMerge()
			for i, key := range slices.Sorted(maps.Keys(s.items)) {
				if i%every == 0 {
					s.change([]string{key, "-" + key}[i%2])
				}
			}
			s.compact()
			s.arrange(1)
			s.restart()
			s.wantTidy("after the merge")
		})
	}
}

// TestReadersDuringArranging reads from the files while the changes move below the readers, also
// through an old snapshot.
func TestReadersDuringArranging(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	s := newBigStock(t, Options{FS: disk.NewMem(), SmallPieces: true})
	old, err := s.s.View(0)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	before := maps.Clone(s.items)
	s.change("order/30", "-order/31")
	s.compact()
	var readers sync.WaitGroup
	var done atomic.Bool
	repeat := func(read func()) {
		readers.Go(func() {
			for last := false; !last && !t.Failed(); read() {
				last = done.Load()
			}
		})
	}
	repeat(func() {
		if got := s.read(s.s); !maps.Equal(got, s.model()) {
			t.Errorf("a scan returns %q", got)
		}
	})
	repeat(func() {
		for key, want := range before {
			s.x().Forget(key)
			if item, err := old.Get(key); string(item.Value) != want {
				t.Errorf("the view has %q for %s, %v", item.Value, key, err)
			}
			if item, err := s.s.Get(key, 0); string(item.Value) != s.items[key] {
				t.Errorf("%s is %q, %v", key, item.Value, err)
			}
		}
	})
	err = arrangeSteps(t.Context(), s.x(), math.MaxInt, nil)
	done.Store(true)
	if readers.Wait(); err != nil {
		t.Fatal(err)
	}
	old.Close()
	s.wantTidy("at the end")
}

// TestMergeAfterLoss checks that a merge reports a value that its runs lack, and loses no other.
func TestMergeAfterLoss(t *testing.T) {
	const lost = "order/3"
	s := newStock(t, Options{FS: disk.NewMem(), SmallPieces: true, OnDamage: func() {}})
	s.arrange(math.MaxInt)
	item, err := s.s.Get(lost, 0)
	run := layoutOf(s.s).Find(uint64(item.ModRevision), []byte(lost))
	if err = errors.Join(err, s.s.eng.Load().DB.Delete(run.ID.AppendKey(nil, []byte(lost)), pebble.NoSync)); err != nil || run.ID == row.InPlace {
		t.Fatalf("deleting the row of %s from run %v returned %v, want a run other than InPlace and no error",
			lost, run, err)
	}
	s.change("order/4", "order/1")
	s.compact()
	clear(s.past)
	if err := s.x().Sweep(t.Context()); !errors.Is(err, row.ErrNoChange) {
		t.Fatalf("Sweep: %v, want ErrNoChange", err)
	}
	s.change(lost)
	s.compact()
	s.restart()
	s.wantTidy("after the key was set again")
}

// TestLostLayoutIsRefused checks that runs are not taken for garbage if the row that lists them is
// missing.
func TestLostLayoutIsRefused(t *testing.T) {
	s := newStock(t, Options{FS: disk.NewMem(), SmallPieces: true})
	if err := errors.Join(s.s.eng.Load().DB.Delete(row.LayoutKey, pebble.NoSync), s.s.Close()); err != nil {
		t.Fatal(err)
	}
	if opened, err := Open("state", s.o); !errors.Is(err, kv.ErrCorrupt) {
		opened.Close()
		t.Errorf("Open: %v, want ErrCorrupt", err)
	}
}

// TestMemoKnowsMovedKeys crashes when the keys that follow the memo have moved.
func TestMemoKnowsMovedKeys(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		l := memLoader(t, Options{FS: fs})
		l.each(0, 5000, numberedKey)
		synctest.Wait()
		l.restartWith(func(memo []byte) []byte { return memo })
		*l.s.eng.Load().index.TestHooks().Slack() = 0
		l.each(5000, 6000, numberedKey)
		l.compact()
		arrange(t, l.s, math.MaxInt)
		if _, err := l.s.Flush(); err != nil || len(layoutOf(l.s).Runs) == 0 {
			t.Fatal("nothing has moved", err)
		}
		crashed := &loader{tb: t}
		crashed.open(Options{FS: disk.CrashWith(fs, vfs.CrashCloneCfg{})})
		defer crashed.s.Close()
		wantFilter(t, crashed.s, 6000)
	})
}

func scatteredKey(i int) string { return fmt.Sprintf("k/%016x", uint64(i)*0x9e3779b97f4a7c15) }

// TestWhatMoves lets the janitor work by itself, with real sizes.
func TestWhatMoves(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	write := func(l *loader, keys, size int) {
		l.each(0, keys, func(i int) *command.Op {
			return &command.Op{Kind: command.Set, Key: []byte(scatteredKey(i)), Value: noise(uint64(i), size)}
		})
	}
	for _, c := range []struct {
		name   string
		format kv.Format
		size   int
		hinder func(*loader) // runs after the compaction
		allow  func(*loader) // makes them move after all
	}{
		{name: "older format", format: command.Format3, size: 4000, allow: func(l *loader) { raiseTo(l.tb, l.s, &l.index, command.Format4) }},
		{name: "large values", format: command.Format4, size: 64 << 10},
		{name: "busy keys", format: command.Format4, size: 4000, hinder: func(l *loader) { write(l, 700, 4000) }},
		{name: "no space", format: command.Format4, size: 4000, hinder: func(l *loader) { l.s.SetFreeBytes(6 * mb) }, allow: func(l *loader) { l.s.SetFreeBytes(20 * mb) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &loader{tb: t, index: 1}
				l.open(Options{FS: disk.NewMem()})
				defer l.s.Close()
				if _, err := l.s.Apply([]Entry{openSessionEntry(1)}); err != nil {
					t.Fatal(err)
				}
				raiseTo(t, l.s, &l.index, c.format)
				write(l, 5*mb/c.size, c.size)
				if l.compact(); c.hinder != nil {
					c.hinder(l)
				}
				if time.Sleep(time.Minute); len(layoutOf(l.s).Runs) > 0 {
					t.Fatal("the values have moved")
				}
				if c.allow == nil {
					return
				}
				c.allow(l)
				if time.Sleep(time.Minute); len(layoutOf(l.s).Runs) == 0 {
					t.Error("the values have not moved")
				}
			})
		})
	}
}

// TestJudgingReadsNoHistory checks that the janitor leaves busy keys in place without reading their
// newer versions, which would fill the block cache.
func TestJudgingReadsNoHistory(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keys, size = 1500, 4000
		fs := faultfs.New(disk.NewMem())
		l := memLoader(t, Options{FS: fs})
		write := func(n int) { // a revision for each key
			l.each(0, n, func(i int) *command.Op {
				return &command.Op{Kind: command.Set, Key: []byte(scatteredKey(i)), Value: noise(uint64(i), size)}
			})
		}
		write(keys)
		write(keys / 10)
		write(keys)
		l.one(&command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision) - keys})
		time.Sleep(time.Minute)
		synctest.Wait()
		write(keys)
		write(keys)
		if err := l.s.eng.Load().Flush(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		var reads atomic.Int64
		fs.SetFault(func(op faultfs.Op) error {
			if op.Is(faultfs.Read, ".blob") {
				reads.Add(1)
			}
			return nil
		})
		if arrange(t, l.s, 1); reads.Load() > 0 || len(layoutOf(l.s).Runs) > 0 {
			t.Errorf("%d reads of values; runs: %v", reads.Load(), layoutOf(l.s).Runs)
		}
	})
}

// TestLifeOfMovedValues counts the reads of a cold Scan, and then replaces or deletes most values.
func TestLifeOfMovedValues(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rounds, each, size, scanned = 5, 10_000, 500, 500
		fs := faultfs.New(disk.NewMem())
		l := &life{loader: memLoader(t, Options{FS: fs}), sizes: map[string]int{}}
		for round := range rounds {
			l.each(round*each, (round+1)*each, func(i int) *command.Op { return l.set(scatteredKey(i), size) })
			l.wait(time.Minute)
		}
		if runs := layoutOf(l.s).Runs; len(runs) != 2 {
			t.Errorf("the first four runs were not merged: %v", runs)
		}
		l.restartWith(func(memo []byte) []byte { return memo })
		for _, reverse := range []bool{false, true} {
			var reads atomic.Int64
			synctest.Wait()
			fs.SetFault(func(op faultfs.Op) error {
				if op.Is(faultfs.Read, "") {
					reads.Add(1)
				}
				return nil
			})
			items, _, _, err := l.s.Scan(kv.All(), Page{Limit: scanned, Reverse: reverse})
			if fs.SetFault(nil); err != nil || len(items) != scanned || reads.Load() > scanned/4 {
				t.Errorf("%d reads for %d items, %v", reads.Load(), len(items), err)
			}
		}
		l.each(0, rounds*each, func(i int) *command.Op {
			switch i % 10 {
			case 0:
				return l.delete(fmt.Sprint("absent", i))
			case 1, 2, 3, 4:
				return l.set(scatteredKey(i), 0)
			}
			return l.delete(scatteredKey(i))
		})
		l.wait(time.Minute)
		if onDisk, err := l.s.Size(); err != nil || onDisk > rounds*each*size/3 {
			t.Errorf("%d bytes are on the disk after nine tenths of %d were replaced, %v", onDisk, rounds*each*size, err)
		}
		if item, err := l.s.Get(scatteredKey(10), 0); len(item.Value) != size {
			t.Errorf("a lasting value has %d bytes, %v", len(item.Value), err)
		}
	})
}

// TestInterruptedMoveLeavesNoFiles checks that the collector finds a run that was never listed.
func TestInterruptedMoveLeavesNoFiles(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		e := l.s.eng.Load()
		for i := range 6 {
			if err := e.DB.Set(row.RunID(1).AppendKey(nil, []byte{byte(i)}), noise(uint64(i), mb), pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
		l.restart()
		time.Sleep(time.Minute)
		if size, err := l.s.Size(); err != nil || size > mb {
			t.Errorf("%d bytes are left, %v", size, err)
		}
	})
}

func TestRestAfter(t *testing.T) {
	for writes, want := range map[kv.Revision]time.Duration{-5: 0, 0: 0, 100: 100 * time.Millisecond, 100_000: 15 * time.Second} {
		if got := restAfter(time.Second, writes); got != want {
			t.Errorf("%v after %d writes, want %v", got, writes, want)
		}
	}
}
