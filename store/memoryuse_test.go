package store

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

type inMemory struct{ disk.FS }

func (inMemory) WritesToMemory() {}

// TestPassiveStoreOnlyReads opens a store that has values to sort and history to remove. The
// control does both.
func TestPassiveStoreOnlyReads(t *testing.T) {
	for _, passive := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			fs := faultfs.New(disk.NewMem())
			l := memLoader(t, Options{FS: inMemory{fs}, SmallPieces: true})
			l.each(0, 200, func(i int) *command.Op {
				return &command.Op{Kind: command.Set, Key: []byte(scatteredKey(i % 150)), Value: make([]byte, 200)}
			})
			l.compact()
			if err := l.s.eng.Load().flushAll(); err != nil {
				t.Fatal(err)
			}
			l.s.Close()
			var tables atomic.Int64
			fs.SetFault(func(op faultfs.Op) error {
				if op.Is(faultfs.Create, ".sst") {
					tables.Add(1)
				}
				return nil
			})
			o := Options{FS: fs, SmallPieces: true}
			if passive {
				o.FS = inMemory{fs}
			}
			l.open(o)
			time.Sleep(time.Hour)
			if items, _, _, err := l.s.Scan(kv.All(), Page{}); err != nil || len(items) != 150 {
				t.Errorf("%d items, %v", len(items), err)
			}
			if err := l.s.Close(); err != nil || passive != (tables.Load() == 0) {
				t.Errorf("passive %v: it has written %d tables, %v", passive, tables.Load(), err)
			}
		})
	}
}

// TestScanCachesValuesOnce checks that Pebble's cache does not fill with the blocks of values that
// the index has cached.
func TestScanCachesValuesOnce(t *testing.T) {
	sweep.Heavy(t)
	const keys, size = 8000, 10_000
	o := Options{FS: disk.NewMem(), CacheBytes: 4 << 30}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // the least size of the cache follows it
	l := memLoader(t, o)
	l.each(0, keys, func(i int) *command.Op {
		return &command.Op{Kind: command.Set, Key: []byte(scatteredKey(i)), Value: make([]byte, size)}
	})
	l.s.Close()
	l.open(o)
	if items, _, _, err := l.s.Scan(kv.All(), Page{}); err != nil || len(items) != keys {
		t.Fatalf("%d items, %v", len(items), err)
	}
	e := l.s.eng.Load()
	if blocks, values := e.DB.Metrics().BlockCache.Size, e.index.TestHooks().Stats().YoungBytes; blocks > keys*size/2 || values < keys*size/2 {
		t.Errorf("after a scan of %d bytes, the caches hold %d bytes of blocks and %d of values", keys*size, blocks, values)
	}
}

// TestWritingRowsIsProgress checks that the watchdog does not take an apply for stalled while it
// writes the rows of many keys.
func TestWritingRowsIsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		synctest.Wait()
		l.each(0, 100, func(i int) *command.Op { return &command.Op{Kind: command.Set, Key: []byte(scatteredKey(i))} })
		before, _, _ := l.s.Progress()
		err := l.s.eng.Load().index.Write()
		if after, _, _ := l.s.Progress(); err != nil || after != before+100 {
			t.Errorf("the progress has gone from %d to %d, %v", before, after, err)
		}
	})
}
