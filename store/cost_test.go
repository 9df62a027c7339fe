package store

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/engine"
)

// The tests in this file count the rows that operations visit, at one size and at ten times that
// size.

// memLoader returns a loader for a store of the newest format, in memory unless o says otherwise.
func memLoader(t *testing.T, o Options) *loader {
	t.Helper()
	o.FS = cmp.Or[disk.FS](o.FS, disk.NewMem())
	l := &loader{tb: t, index: 2}
	l.open(o)
	raise := &command.Op{Kind: command.Raise, Format: command.NewestFormat}
	if _, err := l.s.Apply([]Entry{openSessionEntry(1), encodeEntry(2, encodeBatch(command.NoSession, 0, 0, raise))}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.s.Close() })
	return l
}

func (l *loader) open(o Options) {
	var err error
	if l.s, err = Open("state", o); err != nil {
		l.tb.Fatal(err)
	}
}

// restart opens the store again without its memo, as after a crash.
func (l *loader) restart() { l.restartWith(func([]byte) []byte { return nil }) }

// restartWith opens the store again with the memo that change returns.
func (l *loader) restartWith(change func(memo []byte) []byte) {
	fs, path := l.s.opts.FS, l.s.memoPath(l.s.eng.Load())
	err := l.s.Close()
	memo, _ := disk.ReadFile(fs, path, 1<<30) // a small store has none
	if err := cmp.Or(err, disk.WriteFile(fs, path, change(memo))); err != nil {
		l.tb.Fatal(err)
	}
	l.open(l.s.opts)
}

// each applies op(i) for each i from first up to, but not including, end.
func (l *loader) each(first, end int, op func(i int) *command.Op) {
	for i := first; i < end; {
		var ops []*command.Op
		for ; i < end && len(ops) < benchBatch; i++ {
			ops = append(ops, op(i))
		}
		l.apply(ops)
	}
}

// one applies an operation that must succeed.
func (l *loader) one(op *command.Op) command.OpResult {
	l.tb.Helper()
	r := l.apply([]*command.Op{op})[0].Batches[0].Ops[0]
	if r.Status != command.OK {
		l.tb.Fatalf("%v has status %d", op.Kind, r.Status)
	}
	return r
}

func (l *loader) compact() {
	l.one(&command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
}

// visits returns how many rows fn visits once the janitor is idle.
func (l *loader) visits(fn func()) int64 {
	synctest.Wait()
	x := l.s.eng.Load().index
	before := x.TestHooks().Visits()
	fn()
	return x.TestHooks().Visits() - before
}

func deleteOp(key string) *command.Op { return &command.Op{Kind: command.Delete, Key: []byte(key)} }

// costStays checks that nothing that measure counts costs much more at ten times the size.
func costStays(t *testing.T, size int, measure func(t *testing.T, size int, record func(what string, visits int64))) {
	t.Parallel()
	small := map[string]int64{}
	synctest.Test(t, func(t *testing.T) {
		measure(t, size, func(what string, visits int64) { small[what] = visits })
	})
	synctest.Test(t, func(t *testing.T) {
		measure(t, 10*size, func(what string, visits int64) {
			t.Logf("%s: %d and %d rows", what, small[what], visits)
			if visits > 2*small[what]+int64(size)/2 {
				t.Errorf("%s visits %d rows at size %d, and %d at size %d", what, small[what], size, visits, 10*size)
			}
		})
	})
}

// TestCostAfterDeletions uses ranges through which many keys have passed.
func TestCostAfterDeletions(t *testing.T) {
	sweep.Heavy(t)
	patterns := map[string]func(i int) string{
		"ascending":  func(i int) string { return fmt.Sprintf("q/%09d", i) },
		"descending": func(i int) string { return fmt.Sprintf("q/%09d", 1e8-i) },
		"priorities": func(i int) string { return fmt.Sprintf("q/%d/%09d", i%3, i) },
		"random":     func(i int) string { return fmt.Sprintf("q/%016x", uint64(i)*0x9e3779b97f4a7c15) },
	}
	for name, key := range patterns {
		t.Run(name, func(t *testing.T) {
			costStays(t, sweep.Size(1000, 2000), func(t *testing.T, size int, record func(string, int64)) { useOldRange(t, size, key, record) })
		})
	}
}

func useOldRange(t *testing.T, size int, key func(int) string, record func(string, int64)) {
	l := memLoader(t, Options{})
	q := kv.Prefix("q/")
	next := size
	l.each(0, size, func(i int) *command.Op { return setOp(key(i), "") })
	l.each(0, size, func(i int) *command.Op { return deleteOp(key(i)) })
	get := func(reverse bool) kv.Txn {
		return kv.Txn{Then: []kv.Op{{Kind: kv.OpGet, Range: q, Limit: 1, Reverse: reverse}}}
	}
	scan := func(p Page) int {
		items, _, _, err := l.s.Scan(q, p)
		if err != nil {
			t.Fatal(err)
		}
		return len(items)
	}
	count := func(res kv.TxnResult, err error) int {
		if err != nil {
			t.Fatal(err)
		}
		return int(res.Results[0].Count)
	}
	applied := func(txn kv.Txn) int { return count(command.DecodeTxnResult(l.one(txnOp(txn)).Response)) }
	ops := []struct {
		name string
		find func() int
	}{
		{"Scan", func() int { return scan(Page{Limit: 1}) }},
		{"reverse Scan", func() int { return scan(Page{Limit: 1, Reverse: true}) }},
		{"Scan of an older revision", func() int { return scan(Page{Revision: l.s.State().Revision - 2}) }},
		{"ReadTxn", func() int { return count(l.s.ReadTxn(new(get(true)))) }},
		{"Txn", func() int { return applied(get(false)) }},
		{"reverse Txn", func() int { return applied(get(true)) }},
		{"DeleteRange", func() int {
			return int(l.one(&command.Op{Kind: command.DeleteRange, Key: []byte("q/"), To: []byte("q0")}).Deleted)
		}},
	}
	use := func(when string) {
		scan(Page{}) // the first walk may have to find the gap
		for _, op := range ops {
			record(op.name+" "+when, l.visits(func() {
				for range 10 {
					l.one(setOp(key(next), ""))
					l.apply([]*command.Op{setOp(key(next+1), ""), deleteOp(key(next + 1))})
					if err := l.s.eng.Load().index.Write(); err != nil {
						t.Fatal(err)
					}
					if n := op.find(); n != 1 {
						t.Fatalf("%s %s finds %d keys", op.name, when, n)
					}
					l.one(deleteOp(key(next)))
					next += 2
				}
			}))
		}
	}
	use("after the deletions")
	l.restart()
	use("after a restart")
	l.compact()
	if err := l.s.Sweep(); err != nil {
		t.Fatal(err)
	}
	l.restart()
	use("over tombstones")
}

// TestCostOfFirstScan checks that the janitor finds gaps before a reader has to.
func TestCostOfFirstScan(t *testing.T) {
	sweep.Heavy(t)
	costStays(t, 5000, func(t *testing.T, size int, record func(string, int64)) {
		l := memLoader(t, Options{})
		l.each(0, size, func(i int) *command.Op { return setOp(string(benchKey(i)), "") })
		l.each(0, size, func(i int) *command.Op { return deleteOp(string(benchKey(i))) })
		scan := func() {
			if items, _, _, err := l.s.Scan(kv.All(), Page{}); err != nil || len(items) > 0 {
				t.Fatalf("Scan after deleting all keys = %v, %v, want no items", items, err)
			}
		}
		record("Scan after the deletions", l.visits(scan))
		l.restart()
		record("Scan after a restart", l.visits(scan))
	})
}

// TestDeletedKeysCount checks which deleted keys count towards the limits of apply in each format.
func TestDeletedKeysCount(t *testing.T) {
	for format, want := range map[kv.Format]command.OpStatus{command.Format1: command.TooLarge, command.Format2: command.OK} {
		l := newLeaseLog(t)
		l.index++
		raise := &command.Op{Kind: command.Raise, Format: format}
		if _, err := l.s.Apply([]Entry{encodeEntry(l.index, encodeBatch(command.NoSession, 0, 0, raise))}); err != nil {
			t.Fatal(err)
		}
		l.s.apply.applier.limits.deadKeys, l.s.apply.applier.limits.batch.keys = 99, 150
		var sets []*command.Op
		for i := range 100 {
			sets = append(sets, setOp(fmt.Sprint("k", i), ""))
		}
		all := &command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true}
		l.do(1, sets...)
		if r := l.do(1, all, all); r[0].Deleted != 100 || r[1].Status != command.NoSpace {
			t.Errorf("format %d: within an entry, deleted keys must count: %+v", format, r)
		}
		for range 2 { // the second time, there is a gap
			if err := l.s.eng.Load().index.Write(); err != nil {
				t.Fatal(err)
			}
			l.want(want, 1, all)
		}
	}
}

// TestCostOfNewKeys checks that new keys are rarely searched for on disk.
func TestCostOfNewKeys(t *testing.T) {
	sweep.Heavy(t)
	costStays(t, 5000, func(t *testing.T, size int, record func(string, int64)) {
		l := memLoader(t, Options{})
		set := func(i int) *command.Op { return setOp(fmt.Sprintf("%016x", uint64(i)*0x9e3779b97f4a7c15), "") }
		l.each(0, size, set)
		l.restart()
		visits := l.visits(func() { l.each(size, size+2000, set) })
		if record("2,000 new keys", visits); visits > 100 {
			t.Errorf("%d of 2,000 new keys were searched for", visits)
		}
		l.restart()
		synctest.Wait()
		l.each(0, size, set)
		for i := 0; i < size; i += 97 {
			if item, err := l.s.Get(string(set(i).Key), 0); err != nil || item.Version != 2 {
				t.Fatalf("the filter hides a key: %+v, %v", item, err)
			}
		}
	})
}

// TestMemo checks that an intact memo spares Open the survey, and that a damaged one is ignored.
func TestMemo(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, key := memLoader(t, Options{}), string(benchKey(50))
		l.fill(5000)
		l.one(&command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true})
		l.restart()
		synctest.Wait()
		var stale []byte
		l.restartWith(func(memo []byte) []byte { stale = memo; return memo })
		find := func() {
			t.Helper()
			_, err := l.s.Get(key+"new", 0)
			if items, _, _, err2 := l.s.Scan(kv.All(), Page{}); err != nil || err2 != nil || len(items) != 1 {
				t.Fatalf("Scan = %v, %v and Get of the new key returned %v, want 1 item and no errors",
					items, err2, err)
			}
		}
		l.visits(func() { l.one(setOp(key+"new", "")); find() })
		if n := l.s.eng.Load().index.TestHooks().Visits(); n > 10 {
			t.Errorf("with a memo, %d rows were visited", n)
		}
		for _, change := range []func([]byte) []byte{
			func([]byte) []byte { return stale },
			func(memo []byte) []byte { clear(memo[200 : len(memo)-200]); return memo },
			func(memo []byte) []byte { return memo[:len(memo)/2] },
		} {
			l.restartWith(change)
			find()
			synctest.Wait()
		}
	})
}

// TestCostOfBusyKey reads a key that is changed after each read, as Update does.
func TestCostOfBusyKey(t *testing.T) {
	sweep.Heavy(t)
	costStays(t, 300, func(t *testing.T, size int, record func(string, int64)) {
		l := memLoader(t, Options{})
		update := func(n int) {
			for range n {
				l.one(setOp("k", "v"))
				v, err := l.s.View(0)
				if err != nil {
					t.Fatal(err)
				}
				item, err := v.Get("k")
				for _, reverse := range []bool{false, true} {
					items, _, err2 := v.Scan(kv.All(), Page{Reverse: reverse})
					if err != nil || err2 != nil || len(items) != 1 || !sameItem(items[0], item) || item.ModRevision != v.Revision() {
						t.Fatalf("Get = %v, %v and Scan = %v, %v, want the same single item, modified at the view's revision",
							item, err, items, err2)
					}
				}
				v.Close()
			}
		}
		update(size)
		record("10 updates", l.visits(func() { update(10) }))
	})
}

// TestCostOfCatchingUp lets many readers find their own changes behind unrelated ones.
func TestCostOfCatchingUp(t *testing.T) {
	sweep.Heavy(t)
	costStays(t, 10, func(t *testing.T, readers int, record func(string, int64)) {
		l := memLoader(t, Options{})
		l.each(0, 10_000, func(i int) *command.Op { return setOp(fmt.Sprint("other/", i%1000), "") })
		l.each(0, 100, func(i int) *command.Op { return setOp(fmt.Sprint("w/", i, "/x"), "") })
		record("catching up", l.visits(func() {
			for i := range readers {
				got := changesOf(t, l.s, kv.Prefix(fmt.Sprint("w/", i, "/")), kv.Revision(1+i*7%50), 1<<20)
				if len(got) != 1 || got[0].Revision != kv.Revision(10_002+i) {
					t.Fatalf("reader %d got %+v", i, got)
				}
			}
		}))
	})
}

// changesOf reads all changes to some keys, page by page.
func changesOf(t *testing.T, s *Store, keys kv.Range, after kv.Revision, scanned int) (all []kv.Change) {
	t.Helper()
	for {
		page, err := s.Changes(ChangesQuery{After: after, MaxEvents: 3, MaxBytes: 1 << 20, MaxScanned: scanned, Keys: keys,
			Want: func(IndexedChange) Wanted { return WantPrevious }})
		if err != nil {
			t.Fatal(err)
		}
		if all, after = append(all, page.Changes...), page.Through; after == page.Newest {
			return all
		}
	}
}

// TestLargeValuesAreCached reads values of many sizes, while the memory keeps dropping others.
func TestLargeValuesAreCached(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{CacheBytes: 32 << 20})
		rng, values := rand.New(rand.NewPCG(1, 1)), map[string][]byte{}
		read := func(key string) {
			if item, err := l.s.Get(key, 0); err != nil || !bytes.Equal(item.Value, values[key]) {
				t.Fatalf("%s has %d bytes, want %d: %v", key, len(item.Value), len(values[key]), err)
			}
		}
		for i := range 300 {
			key := fmt.Sprint(rng.IntN(200))
			values[key] = slices.Repeat([]byte{byte(i)}, 1+rng.IntN(1<<(13+rng.IntN(8))))
			l.one(&command.Op{Kind: command.Set, Key: []byte(key), Value: values[key]})
			synctest.Wait()
			if read(key); l.visits(func() { read(key) })+l.visits(func() { read(key) }) > 1 {
				t.Fatalf("a value of %d bytes is not cached", len(values[key]))
			}
			if used := l.s.eng.Load().index.TestHooks().Stats().AllocatedBytes; used > 28<<20 {
				t.Fatalf("the memory has %d bytes", used)
			}
		}
		for key := range values {
			read(key)
		}
	})
}

// TestQuietStoreShrinks deletes everything, and compacts once, not quite up to the newest revision.
func TestQuietStoreShrinks(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := memLoader(t, Options{})
			value := make([]byte, 8<<10)
			rand.NewChaCha8([32]byte{}).Read(value)
			// A tenth of the state must exceed the 4 MiB of garbage that are not worth a
			// collection.
			l.each(0, 6000, func(i int) *command.Op { return &command.Op{Kind: command.Set, Key: benchKey(i), Value: value} })
			l.restart()
			full, _ := l.s.Size()
			l.one(&command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true})
			compacted := l.s.State().Revision
			l.one(setOp("a", "1"))
			l.one(setOp("a", "2"))
			l.one(&command.Op{Kind: command.Compact, Revision: uint64(compacted)})
			if restarts { // between the removal and the compaction of the files
				if err := l.s.Sweep(); err != nil {
					t.Fatal(err)
				}
				l.restart()
			}
			time.Sleep(time.Minute)
			if size, err := l.s.Size(); err != nil || size > full/10 {
				t.Errorf("%d of %d bytes are left, %v", size, full, err)
			}
			if item, err := l.s.Get("a", compacted+1); err != nil || string(item.Value) != "1" {
				t.Errorf("history that is not compacted: %+v, %v", item, err)
			}
		})
	}
}

// TestAscendingKeysCauseNoPressure writes tables that overlap only their neighbours.
func TestAscendingKeysCauseNoPressure(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		for i := range 2 * engine.FullDepth {
			l.write([]int{10 * i, 10*i + 15})
			if err := l.s.eng.Load().flushAll(); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); l.s.Pressure() > 0 {
				t.Fatalf("after %d flushes, the pressure is %v", i+1, l.s.Pressure())
			}
		}
	})
}

func inboxKey(queue, item int) string {
	return fmt.Sprintf("tenants/acme/devices/%036d/inbox/%010d", queue, item)
}

// TestCostOfManyQueues finds the head of each of many queues, with a small cache.
func TestCostOfManyQueues(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const queues, passed = 600, 40
		l := memLoader(t, Options{CacheBytes: 8 << 20})
		x := l.s.eng.Load().index
		l.each(0, queues*(passed+1), func(i int) *command.Op { return setOp(inboxKey(i/(passed+1), i%(passed+1)), "") })
		l.each(0, queues*passed, func(i int) *command.Op { return deleteOp(inboxKey(i/passed, i%passed)) })
		if err := x.Write(); err != nil {
			t.Fatal(err)
		}
		heads := func() {
			for q := range queues {
				items, _, _, err := l.s.Scan(kv.Between(inboxKey(q, 0), inboxKey(q+1, 0)), Page{Limit: 1})
				if err != nil || len(items) != 1 || items[0].Key != inboxKey(q, passed) {
					t.Fatalf("head of queue %d = %v, %v, want only its entry %d", q, items, err, passed)
				}
			}
		}
		for _, when := range []string{"at first", "after a restart"} {
			if when == "at first" {
				heads()
			} else {
				l.restartWith(func(memo []byte) []byte { return memo })
				x = l.s.eng.Load().index
			}
			if n := l.visits(heads); n > 4*queues {
				t.Errorf("%s, finding %d heads visits %d rows", when, queues, n)
			}
			z := x.TestHooks().Stats()
			if total := z.CacheBytes + z.GapBytes + z.FilterBytes; total > z.MemoryLimit || total < z.MemoryLimit-1 {
				t.Errorf("%s, the cache, the gaps and the filter have %d of %d bytes", when, total, z.MemoryLimit)
			}
		}
	})
}

// TestDefaultCache checks the size that TestManyGaps in package index relies on.
func TestDefaultCache(t *testing.T) {
	if n := (Options{}).withDefaults().CacheBytes; n < 128<<20 {
		t.Errorf("the default cache has %d bytes, want at least 128 MiB", n)
	}
}
