package store

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// allocated returns how many bytes the process allocates during fn. Unlike visited rows, they
// include the work inside Pebble. The test must not run in parallel with others.
func allocated(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestHeartbeatDoesNotAge writes one key every ten seconds and compacts the history, in a store
// whose memtable never fills up.
func TestHeartbeatDoesNotAge(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		l.fill(1000)
		halfHour := func() {
			for range 180 {
				l.one(setOp("heartbeat", "alive"))
				l.compact()
				time.Sleep(10 * time.Second)
			}
		}
		first := allocated(halfHour)
		halfHour()
		halfHour()
		if last := allocated(halfHour); last > 3*first/2 {
			t.Errorf("the first half hour allocated %d bytes, and the fourth %d", first, last)
		}
	})
}

// TestStartReadsLittleHistory checks how many changes a start has to read if the process is killed.
// A few keys change often, in few revisions.
func TestStartReadsLittleHistory(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := disk.NewMem()
		l := memLoader(t, Options{FS: mem})
		afterKill := func() int64 {
			synctest.Wait()
			if _, err := l.s.Flush(); err != nil {
				t.Fatal(err)
			}
			s := openWith(t, Options{FS: disk.CrashWith(mem, vfs.CrashCloneCfg{})})
			defer s.Close()
			return s.eng.Load().index.TestHooks().Stats().Replay
		}
		value := string(make([]byte, 4<<10))
		l.each(0, 10_000, func(i int) *command.Op { return setOp(fmt.Sprint("gauge/", i%10), value) })
		if n, z := afterKill(), l.s.eng.Load().index.TestHooks().Stats(); n > z.ReplayAllowed+10*z.ReplayPerRow {
			t.Errorf("a start reads %d bytes of a busy store", n)
		}
		l.one(setOp("gauge/0", value))
		time.Sleep(rowDelay)
		if n := afterKill(); n > 0 {
			t.Errorf("a start reads %d bytes of a quiet store", n)
		}
	})
}

// TestQuietStoreFlushes checks that a single write reaches the state's files, and that an idle
// store creates none.
func TestQuietStoreFlushes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		l.one(setOp("a", "1"))
		time.Sleep(flushDelay + 2*roundDelay)
		e := l.s.eng.Load()
		if st, _, err := durableState(e.DB); err != nil || st != l.s.State() {
			t.Errorf("the files have the state %+v, %v", st, err)
		}
		tables := e.TablesCreated()
		time.Sleep(3 * flushDelay)
		if n := e.TablesCreated() - tables; n > 0 {
			t.Errorf("the idle store created %d tables", n)
		}
	})
}

// TestDeletedKeysLeaveMemory passes many keys through a queue that is mostly empty.
func TestDeletedKeysLeaveMemory(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
		x := l.s.eng.Load().index
		for round := range 60 {
			l.each(0, 500, func(i int) *command.Op { return l.set(fmt.Sprint("job/", round, "/", i), 10) })
			l.each(0, 500, func(i int) *command.Op { return l.delete(fmt.Sprint("job/", round, "/", i)) })
			l.wait(2 * roundDelay)
		}
		z := x.TestHooks().Stats()
		if n := z.Keys; n > 4*z.RowsPerStep {
			t.Errorf("the memory has %d keys of an empty store", n)
		}
	})
}

const mb = 1 << 20

// life is a store that compacts its history while time passes, and the size that its items should
// have.
type life struct {
	*loader
	sizes map[string]int
	seed  uint64
}

func (l *life) set(key string, size int) *command.Op {
	l.sizes[key], l.seed = len(key)+size+80, l.seed+1 // as in docs/sizing.md
	return &command.Op{Kind: command.Set, Key: []byte(key), Value: noise(l.seed, size)}
}

func (l *life) delete(key string) *command.Op {
	delete(l.sizes, key)
	return deleteOp(key)
}

func (l *life) wait(d time.Duration) {
	if st := l.s.State(); st.Compacted < st.Revision {
		l.compact()
	}
	time.Sleep(d)
	synctest.Wait()
}

// TestGarbageLeavesTheDisk checks the size of the state after several kinds of writes. Each also
// runs without a collector, followed by a restart, so that the store finds garbage that it has not
// seen arise.
func TestGarbageLeavesTheDisk(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const document = 128 << 10
	for name, write := range map[string]func(l *life, round int){
		"documents among records": func(l *life, round int) {
			for i := range 8 {
				l.one(l.set("document", document))
				l.each(0, 10, func(j int) *command.Op { return l.set(fmt.Sprint("audit/", round, i, j), 200) })
			}
		},
		"documents that share a file with records, but no segment": func(l *life, round int) {
			l.each(0, 8, func(int) *command.Op { return l.set("document", document) })
			l.one(l.set("document", 0))
			l.wait(2 * roundDelay)
			l.one(l.set(fmt.Sprint("audit/", round), 200))
		},
		"documents in transactions": func(l *life, round int) {
			var txn kv.Txn
			for i := range 50 {
				op := l.set(fmt.Sprint("audit/", round, "/", i), 150)
				if i < 8 {
					delete(l.sizes, string(op.Key))
					op = l.set(fmt.Sprint("document/", i), document)
				}
				txn.Then = append(txn.Then, kv.SetOp(string(op.Key), op.Value))
			}
			l.one(txnOp(txn))
		},
		"long keys that change": func(l *life, round int) {
			l.each(0, 500, func(i int) *command.Op { return l.set(string(noise(uint64(i), 1000)), 0) })
		},
		"large values that are deleted at the end": func(l *life, round int) {
			l.each(0, 100, func(i int) *command.Op { return l.set(fmt.Sprint(round, "/", i), 130+i/92*document) })
			if round == 19 {
				l.each(0, 20*8, func(i int) *command.Op { return l.delete(fmt.Sprint(i/8, "/", 92+i%8)) })
			}
		},
	} {
		for _, inherited := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/inherited=", inherited), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
					limit := l.s.eng.Load().index.TestHooks().Slack()
					slack := *limit
					if inherited {
						*limit = 1 << 40
					}
					for round := range 20 {
						write(l, round)
						l.wait(2 * roundDelay)
					}
					rev := l.s.State().Revision
					want, _, err := l.s.HashAt(rev)
					if err != nil {
						t.Fatal(err)
					}
					if inherited {
						l.restart()
					}
					l.wait(time.Minute)
					live := int64(0)
					for _, n := range l.sizes {
						live += int64(n)
					}
					if size, err := l.s.Size(); err != nil || size > 2*live+slack+mb {
						t.Errorf("%d bytes on disk for %d live ones, %v", size, live, err)
					}
					if got, _, err := l.s.HashAt(rev); err != nil || got != want {
						t.Errorf("the items have changed, %v", err)
					}
				})
			})
		}
	}
}

// TestSmallFilesAreMerged adds one record between each two flushes.
func TestSmallFilesAreMerged(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
		e := l.s.eng.Load()
		for i := range 100 {
			l.one(l.set(fmt.Sprint("audit/", i), 200))
			if _, err := l.s.Flush(); err != nil {
				t.Fatal(err)
			}
			l.wait(2 * roundDelay)
			if names, err := l.s.opts.FS.List(e.Dir); err != nil || len(names) > 2*e.index.TestHooks().Stats().SpareSmallFiles+25 {
				t.Fatalf("%d files after %d records, %v", len(names), i+1, err)
			}
		}
	})
}

// TestKeptHistoryIsGathered flushes after each write, and never compacts.
func TestKeptHistoryIsGathered(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const writes = 150
		l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
		for i := range writes {
			l.one(l.set("heartbeat", 300))
			if _, err := l.s.Flush(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(roundDelay)
			synctest.Wait()
			if names, err := l.s.opts.FS.List(l.s.eng.Load().Dir); err != nil || len(names) > 70 {
				t.Fatalf("%d files after %d writes, %v", len(names), i+1, err)
			}
		}
		for i := range writes {
			if item, err := l.s.Get("heartbeat", kv.Revision(2+i)); err != nil || !slices.Equal(item.Value, noise(uint64(i+1), 300)) {
				t.Fatalf("write %d: %v", i, err)
			}
		}
	})
}

// TestShortRunsCollect closes the store right after each write, or before its first tick.
func TestShortRunsCollect(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, open := range []time.Duration{0, 2 * sweepDelay} {
		synctest.Test(t, func(t *testing.T) {
			l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
			for i := range 40 {
				l.one(l.set("document", mb/2))
				l.wait(open)
				l.restart()
				size, err := l.s.Size()
				if names, _ := l.s.opts.FS.List(l.s.eng.Load().Dir); err != nil || len(names) > 60 || size > 7*mb {
					t.Fatalf("%d bytes in %d files after %d runs of %v, %v", size, len(names), i+1, open, err)
				}
			}
		})
	}
}

// TestGarbageOutlivesView checks that the space of garbage that a view has needed comes back after
// the view, and that the store does not keep rewriting it meanwhile.
func TestGarbageOutlivesView(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
		l.each(0, 2000, func(i int) *command.Op { return l.set(fmt.Sprint("k", i), 130+(i%100/99)*mb) })
		v, err := l.s.View(0)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		l.each(0, 20, func(i int) *command.Op { return l.delete(fmt.Sprint("k", 100*i+99)) })
		l.wait(time.Minute)
		tables := l.s.eng.Load().TablesCreated()
		l.wait(5 * time.Minute)
		if n := l.s.eng.Load().TablesCreated() - tables; n > 0 {
			t.Errorf("%d tables were written although nothing could be freed", n)
		}
		if item, err := v.Get("k99"); err != nil || len(item.Value) != 130+mb {
			t.Errorf("the view has %d bytes, %v", len(item.Value), err)
		}
		v.Close()
		l.wait(time.Minute)
		if size, err := l.s.Size(); err != nil || size > 6*mb {
			t.Errorf("%d bytes are left, %v", size, err)
		}
	})
}

// TestDamageEndsCollection checks that the store does not keep copying a segment up to a value that
// it cannot read.
func TestDamageEndsCollection(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &life{loader: memLoader(t, Options{OnDamage: func() {}}), sizes: map[string]int{}}
		l.each(0, 12, func(int) *command.Op { return l.set("document", mb) })
		l.each(0, 8000, func(i int) *command.Op { return l.set(fmt.Sprint("record/", i), 1000) })
		if _, err := l.s.Flush(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		fs, e := l.s.opts.FS, l.s.eng.Load()
		names, _ := fs.List(e.Dir)
		newest := slices.Max(slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".blob") }))
		info, err := fs.Stat(fs.PathJoin(e.Dir, newest))
		if err != nil {
			t.Fatal(err)
		}
		flipBit(t, fs, fs.PathJoin(e.Dir, newest), info.Size()/2)
		l.wait(3 * roundDelay)
		if l.s.Damage() == nil {
			t.Fatal("the collector has not met the damage")
		}
		tables := e.TablesCreated()
		if l.wait(5 * roundDelay); e.TablesCreated() > tables {
			t.Errorf("the damaged store has written %d more tables", e.TablesCreated()-tables)
		}
	})
}

// TestManifestIsBounded checks that the manifest does not grow with each flush, and that a state
// whose manifest has been replaced can be scrubbed and sent.
func TestManifestIsBounded(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &life{loader: memLoader(t, Options{}), sizes: map[string]int{}}
		for range 150 {
			l.one(l.set(strings.Repeat("k", 4<<10), 0)) // the manifest has the bounds of each table
			if err := l.s.eng.Load().flushAll(); err != nil {
				t.Fatal(err)
			}
			l.wait(2 * roundDelay)
		}
		e, manifests := l.s.eng.Load(), int64(0)
		names, err := l.s.opts.FS.List(e.Dir)
		for _, name := range names {
			if strings.HasPrefix(name, "MANIFEST") {
				manifests += e.TestHooks().FileSize(name)
			}
		}
		if err != nil || manifests > 2*mb+mb/4 {
			t.Errorf("the manifests have %d bytes, %v", manifests, err)
		}
		if err := e.TestHooks().VerifyManifest(); err != nil {
			t.Error(err)
		}
		mem := vfs.NewCrashableMem()
		moveByCheckpoint(t, l.s, &mem).Close()
	})
}
