package store

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// TestReadsNeverGoBack checks that a read always sees everything that was applied before it
// started, even while keys are being changed, caches dropped and history removed.
func TestReadsNeverGoBack(t *testing.T) {
	sweep.Heavy(t)
	const keys = 100
	writes := int64(5000)
	if testing.Short() {
		writes = 1000
	}
	l := &leaseLog{t: t, s: openLimited(t, vfs.NewMem(), formatLimits), index: 1}
	if _, err := l.s.Apply([]Entry{openSessionEntry(1)}); err != nil {
		t.Fatal(err)
	}
	var begun, applied [keys]atomic.Int64
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for r := range 3 {
		wg.Go(func() {
			for i := r; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				if i%100 == 0 {
					runtime.Gosched() // or each step of the writer waits for a reader's whole time slice
				}
				k := i * 7 % keys
				least := applied[k].Load()
				item, err := l.s.Get(fmt.Sprint("k", k), 0)
				got, _ := strconv.ParseInt(string(item.Value), 10, 64)
				switch {
				case errors.Is(err, kv.ErrNotFound):
					if least%10 != 9 && begun[k].Load() == least && least > 0 {
						t.Errorf("k%d is gone, %d was applied", k, least)
						return
					}
				case err != nil:
					t.Error(err)
					return
				case got < least:
					t.Errorf("k%d is %d, %d was applied", k, got, least)
					return
				}
			}
		})
	}
	for n := int64(1); n <= writes; n++ {
		k := int(n*5) % keys
		op := &command.Op{Kind: command.Set, Key: fmt.Append(nil, "k", k), Value: fmt.Append(nil, n)}
		if n%10 == 9 {
			op = &command.Op{Kind: command.Delete, Key: op.Key}
		}
		begun[k].Store(n)
		l.do(1, op)
		applied[k].Store(n)
		if n%100 == 0 {
			l.do(1, &command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
			if err := l.s.Sweep(); err != nil {
				t.Fatal(err)
			}
		}
	}
	close(stop)
	wg.Wait()
}

// TestLateReader checks that a slow reader does not cache a version that has since been replaced,
// even if the newer version is no longer cached.
func TestLateReader(t *testing.T) {
	l := newLeaseLog(t)
	l.do(1, setOp("k", "old"))
	forget(t, l.s)
	forget(t, l.s)
	x := l.s.eng.Load().index
	rotations := x.TestHooks().Stats().Rotations
	v, err := x.Newest([]byte("k"))
	if err != nil {
		t.Fatal(err)
	}
	l.do(1, setOp("k", "new"))
	forget(t, l.s)
	forget(t, l.s)
	x.TestHooks().CacheRead("k", &v, []byte("old"), rotations)
	if item, err := l.s.Get("k", 0); err != nil || string(item.Value) != "new" {
		t.Errorf("after a late reader: %+v, %v", item, err)
	}
}

// TestOldRevisions checks that it takes only a few steps to find any version of a key that has
// changed a hundred thousand times.
func TestOldRevisions(t *testing.T) {
	var v row.Version
	all := map[uint64]row.Version{}
	const changes = 100_000
	for rev := uint64(1); rev <= changes; rev++ {
		v = v.Put(v.Next(rev, 0), 0)
		all[rev] = v
	}
	if len(v.Marks) > 17 {
		t.Errorf("%d marks", len(v.Marks))
	}
	for want := uint64(1); want <= changes; want += 997 {
		at, steps := v, 0
		for ; at.Mod > want; steps++ {
			at = all[at.Before(want)]
		}
		if at.Mod != want || steps > 40 {
			t.Fatalf("revision %d: found %d in %d steps", want, at.Mod, steps)
		}
	}
}

// TestReadsAreForgotten checks that memory stays bounded even if nothing is written.
func TestReadsAreForgotten(t *testing.T) {
	sweep.Heavy(t)
	l := newLeaseLog(t)
	const keys = 20_000
	for i := 0; i < keys; {
		var ops []*command.Op
		for range 1000 {
			ops = append(ops, setOp(fmt.Sprint("k", i), "value"))
			i++
		}
		l.do(1, ops...)
	}
	x := l.s.eng.Load().index
	if err := x.Write(); err != nil { // allows memory to drop the keys
		t.Fatal(err)
	}
	for i := range keys {
		if _, err := l.s.Get(fmt.Sprint("k", i), 0); err != nil {
			t.Fatal(err)
		}
		bytes := x.TestHooks().Stats().YoungBytes
		if bytes > x.TestHooks().Stats().MemoryLimit/2+1000 {
			t.Fatalf("after %d reads, memory has %d bytes", i, bytes)
		}
	}
}

// TestRowsWait checks that the rows of changed keys are written after a delay, or once scans have spent
// too long on them, and that a scan itself writes no rows outside its range.
func TestRowsWait(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		x := l.s.eng.Load().index
		const keys = 10_000
		waiting := func() int {
			synctest.Wait()
			return x.TestHooks().Stats().Waiting
		}
		scan := func(n int) {
			items, _, _, err := l.s.Scan(kv.Between(string(benchKey(0)), string(benchKey(n))), Page{KeysOnly: true})
			if err != nil || len(items) != n {
				t.Fatalf("%d of %d items, %v", len(items), n, err)
			}
		}
		l.fill(keys)
		waiting() // lets the survey of the new keys end
		for range 3 {
			if l.fill(keys); waiting() != keys {
				t.Errorf("without scans, %d of %d rows wait", waiting(), keys)
			}
		}
		if scan(10); waiting() != keys {
			t.Errorf("after a scan of 10 keys, %d of %d rows wait", waiting(), keys)
		}
		if scan(1000); waiting() != keys-1000 {
			t.Errorf("after a scan of 1000 keys, %d of %d rows wait", waiting(), keys)
		}
		for range 100 {
			scan(10)
		}
		if n := waiting(); n > 0 {
			t.Errorf("after many scans, %d rows wait", n)
		}
		if l.fill(keys); waiting() != keys {
			t.Errorf("after the scans have ended, %d of %d rows wait", waiting(), keys)
		}
		time.Sleep(rowDelay + time.Millisecond)
		if n := waiting(); n > 0 {
			t.Errorf("after the delay, %d rows wait", n)
		}
	})
}

// TestMissingKeyIsCached checks that only the first of several Gets of a missing key reads from
// disk, and that the key can still be set and deleted.
func TestMissingKeyIsCached(t *testing.T) { synctest.Test(t, testMissingKeyIsCached) }

func testMissingKeyIsCached(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	key := []byte("k")
	cached := func() bool {
		_, ok, err := s.GetCached("k", 0, math.MaxInt)
		return ok && errors.Is(err, kv.ErrNotFound)
	}
	missing := func() {
		t.Helper()
		synctest.Wait() // Get caches nothing while the janitor has the lock
		if _, err := s.Get("k", 0); !errors.Is(err, kv.ErrNotFound) {
			t.Fatal(err)
		}
		if !cached() {
			t.Fatal("the missing key is not cached")
		}
	}
	missing()
	s.applyOps(t, &command.Op{Kind: command.Set, Key: key, Value: []byte("v")})
	if item, err := s.Get("k", 0); err != nil || item.Version != 1 {
		t.Fatal(item, err)
	}
	s.applyOps(t, &command.Op{Kind: command.Delete, Key: key})
	forget(t, s)
	forget(t, s)
	missing()
}
