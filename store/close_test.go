package store

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestCloseEndsCompactions checks that Close does not wait for an entire compaction, which may take
// minutes, but only for its current write. Aborting the compaction must not lose any data.
func TestCloseEndsCompactions(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		s, err := Open("state", Options{FS: fs, MemTableBytes: 256 << 10})
		if err != nil {
			t.Fatal(err)
		}
		l := &loader{tb: t, s: s, index: 1}
		if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
			t.Fatal(err)
		}
		e := s.eng.Load()
		fill := func() {
			l.fill(2000)
			if err := e.flushAll(); err != nil { // leaves nothing for Close to flush
				t.Fatal(err)
			}
		}
		fs.SetFault(faultfs.Slow(time.Minute, func(o faultfs.Op) bool {
			return o.Kind == faultfs.Write && strings.HasSuffix(o.Path, ".sst") && e.DB.Metrics().Compact.NumInProgress > 0
		}))
		for i := 0; e.DB.Metrics().Compact.NumInProgress == 0; i++ {
			if i == 30 {
				t.Fatal("no compaction began: the test proves nothing")
			}
			fill()
		}
		began := time.Now()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 2*time.Minute {
			t.Errorf("Close took %v", took)
		}
		fs.SetFault(nil)
		if s, err = Open("state", Options{FS: fs}); err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for i := range 2000 {
			if _, err := s.Get(string(benchKey(i)), 0); err != nil && err != kv.ErrNotFound {
				t.Fatal(err)
			} else if err != nil {
				t.Fatalf("the flushed key %d is missing", i)
			}
		}
	})
}

// TestSnapshotsAreClosed checks that an idle store closes the snapshots of finished scans. Open
// snapshots keep old data on disk.
func TestSnapshotsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openMem(t, disk.NewMem())
		for scans := range 3 {
			for range scans {
				if _, _, _, err := s.Scan(kv.Prefix("k"), Page{}); err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(time.Second) // virtual time
			if n := s.eng.Load().DB.Metrics().Snapshots.Count; n != 0 {
				t.Fatalf("%d snapshots are open after %d scans", n, scans)
			}
		}
	})
}
