package disk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestCompactWorksInSteps checks that no single compaction rewrites most of the range.
func TestCompactWorksInSteps(t *testing.T) {
	sweep.Heavy(t)
	const total, size = 6 * LargestStep, 16 << 10
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var largest atomic.Uint64
	s := NewScheduler()
	opts := &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, DisableAutomaticCompactions: true,
		LBaseMaxBytes: 1 << 20, TargetFileSizes: [7]int64{1 << 20, 256 << 10, 1 << 20, 1 << 20}}
	opts.Experimental.CompactionScheduler = s
	opts.EventListener = &pebble.EventListener{CompactionEnd: func(i pebble.CompactionInfo) {
		var bytes uint64
		for _, table := range i.Output.Tables {
			bytes += table.Size
		}
		largest.Store(max(largest.Load(), bytes))
	}}
	db, err := pebble.Open("", opts)
	check(err)
	defer db.Close()
	s.Start(db)
	defer s.Stop()

	value, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	for _, stride := range []int{1, 10} { // the second round overlaps all tables of the first
		for k := 0; k < total/size; k += stride {
			random.Read(value)
			check(db.Set(fmt.Appendf(nil, "%06d", k), value, pebble.NoSync))
		}
		check(db.Flush())
		largest.Store(0)
		check(s.Compact(t.Context(), []byte{0}, []byte{0xff}))
	}
	if n := largest.Load(); n > total/2 {
		t.Errorf("one compaction wrote %d of %d bytes", n, total)
	}
	if m := db.Metrics(); m.Levels[6].TablesCount != m.Total().TablesCount {
		t.Errorf("some tables were not compacted:\n%s", m)
	}
}

// slowClose is a snapshot whose goroutine has to wait for a processor.
type slowClose struct{ *pebble.Snapshot }

func (s slowClose) Close() error {
	time.Sleep(time.Second)
	return s.Snapshot.Close()
}

func TestCompactAwaitsReleasedSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler()
		opts := &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, DisableAutomaticCompactions: true}
		opts.Experimental.CompactionScheduler = s
		db, err := pebble.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		s.Start(db)
		defer s.Stop()

		key := []byte("k")
		err = errors.Join(db.Set(key, nil, pebble.NoSync), db.Flush())
		s.released = append(s.released, slowClose{db.NewSnapshot()})
		s.tasks.Go(s.closeReleased)
		synctest.Wait()
		err = errors.Join(err, db.Delete(key, pebble.NoSync), db.Flush(), s.Compact(t.Context(), []byte{0}, []byte{0xff}))
		if n := db.Metrics().Total().TablesCount; n > 0 || err != nil {
			t.Errorf("%d tables are left of a deleted key: %v", n, err)
		}
	})
}
