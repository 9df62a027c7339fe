package raftlog_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// TestScrubOfBusyLog checks that files that are being appended to, cut, deleted or reused do not
// count as damage.
func TestScrubOfBusyLog(t *testing.T) {
	l, err := raftlog.Open("log", raftlog.Options{FS: disk.NewMem(), SegmentBytes: 4 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	scrub := func() {
		if err := l.Scrub(func(int64) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !done.Load() && !t.Failed() {
			scrub()
		}
	})
	random := rand.New(rand.NewPCG(1, 2))
	for i, next := 0, uint64(1); i < 600 && err == nil; i++ {
		first, _ := l.FirstIndex()
		switch n := random.IntN(20); {
		case n == 0 && first > 0:
			from := first + random.Uint64N(next-first)
			err, next = l.DeleteRange(from, next-1), from
			scrub()
		case n == 1 && first > 0:
			err = l.DeleteRange(first, first+random.Uint64N(next-first))
			scrub()
		default:
			entry := func(index uint64) *raft.Log { return &raft.Log{Index: index, Data: make([]byte, random.IntN(500))} }
			err = errors.Join(l.StoreLogs([]*raft.Log{entry(next), entry(next + 1)}), l.SetUint64([]byte("term"), next))
			next += 2
		}
	}
	done.Store(true)
	wg.Wait()
	if err != nil {
		t.Fatal(err)
	}
}
