package store

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

func putOp(key string, value []byte) *command.Op {
	return &command.Op{Kind: command.Set, Key: []byte(key), Value: value}
}

func sizeOnDisk(t *testing.T, s *Store) int64 {
	t.Helper()
	size, err := s.LiveSize()
	if err != nil {
		t.Fatal(err)
	}
	return size
}

// TestGatheringEnds writes history that is kept, with a flush after each part, and checks that an
// idle store stops writing.
func TestGatheringEnds(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	random := func(i, size int) []byte { return noise(uint64(i), size) }
	repetitive := func(i, size int) []byte { return bytes.Repeat(noise(uint64(i), size/16), 16) }
	for _, c := range []struct {
		name              string
		parts, each, size int
		value             func(i, size int) []byte
	}{
		{"few small parts", 16, 10, 1000, random},
		{"a value of 1 kB every two seconds", 16, 300, 1000, random},
		{"a value of 20 kB every minute", 24, 10, 20_000, random},
		{"values that compress", 10, 40, 16 << 10, repetitive},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := memLoader(t, Options{})
				for part := range c.parts {
					l.each(part*c.each, (part+1)*c.each, func(i int) *command.Op { return putOp(scatteredKey(i), c.value(i, c.size)) })
					if _, err := l.s.Flush(); err != nil {
						t.Fatal(err)
					}
				}
				e := l.s.eng.Load()
				var flushed []uint64
				for range 6 {
					before := e.DB.Metrics().Levels[0].BlobBytesFlushed
					time.Sleep(roundDelay)
					synctest.Wait()
					flushed = append(flushed, e.DB.Metrics().Levels[0].BlobBytesFlushed-before)
				}
				u, err := e.Usage(0, layoutOf(l.s))
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("bytes of values written in each round: %v; %d bytes in %d tables, the first is %+v", flushed, sizeOnDisk(t, l.s), len(u.Kept), u.Kept[0])
				if flushed[5] > 0 {
					t.Error("the idle store keeps copying its history")
				}
			})
		})
	}
}

// TestFewWritesDoNotRereadRun replaces a few small values in each round. One large value among them
// must not make the collector read their whole run each time.
func TestFewWritesDoNotRereadRun(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const keys, size, each, rounds = 25_000, 1000, 20, 5
	for name, largest := range map[string]int{"equal values": size, "one large value": 1_000_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := faultfs.New(disk.NewMem())
				l := memLoader(t, Options{FS: fs, CacheBytes: 16 * mb})
				l.one(putOp("large", noise(1, largest)))
				for part := range 5 {
					l.each(part*keys/5, (part+1)*keys/5, func(i int) *command.Op { return putOp(scatteredKey(i), noise(uint64(i), size)) })
					l.compact()
					time.Sleep(time.Minute)
				}
				t.Log(layoutOf(l.s).Runs)
				var reads atomic.Int64
				synctest.Wait()
				fs.SetFault(func(op faultfs.Op) error {
					if op.Is(faultfs.Read, "") {
						reads.Add(1)
					}
					return nil
				})
				for round := range rounds {
					l.each(round*each, (round+1)*each, func(i int) *command.Op { return putOp(scatteredKey(i), noise(0, size)) })
					l.compact()
					time.Sleep(2 * roundDelay)
				}
				if t.Log(reads.Load(), "reads"); reads.Load() > 10*each*rounds {
					t.Errorf("%d writes have caused %d reads", each*rounds, reads.Load())
				}
			})
		})
	}
}

// TestOptionalWorkStaysInSpace lets the janitor work while a view has a snapshot, so that copies
// free nothing. The space is measured each second, as the quota does.
func TestOptionalWorkStaysInSpace(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, c := range []struct {
		name          string
		moves, viewed bool
		room          int64
	}{
		{"moving", true, false, 12 * mb},
		{"moving below a view", true, true, 12 * mb},
		{"gathering", false, false, 2 * mb},
		{"gathering below a view", false, true, 2 * mb},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := memLoader(t, Options{})
				l.s.eng.Load().index.TestHooks().SetSegmentBytes(4 * mb)
				l.one(putOp("first", nil))
				for part := range 12 {
					l.each(part*500, (part+1)*500, func(i int) *command.Op { return putOp(scatteredKey(i), noise(uint64(i), 4000)) })
					if _, err := l.s.Flush(); err != nil {
						t.Fatal(err)
					}
				}
				view, err := l.s.View(1)
				if err != nil {
					t.Fatal(err)
				}
				defer view.Close()
				if !c.viewed {
					view.Close()
				}
				if c.moves {
					l.compact()
				} else {
					l.one(&command.Op{Kind: command.Compact, Revision: 2})
				}
				synctest.Wait()
				if err := l.s.janitor.ask(t.Context(), removeOnly); err != nil {
					t.Fatal(err)
				}
				limit := sizeOnDisk(t, l.s) + c.room
				worst := int64(0)
				for range 10 {
					size := sizeOnDisk(t, l.s)
					worst = max(worst, size)
					l.s.SetFreeBytes(limit - size)
					time.Sleep(time.Second)
					synctest.Wait()
				}
				if worst >= limit {
					t.Errorf("the state grew to %d bytes without a write; the quota is %d", worst, limit)
				}
			})
		})
	}
}

// removeOnly removes the compacted history, which gives older views a snapshot, and collects
// nothing.
func removeOnly(ctx context.Context, e *database) error {
	_, err := e.index.Remove(ctx, e.index.Compacted(), true)
	return err
}

// TestLargeValuesLeaveRun deletes the few values that make up most of a run, after a restart.
func TestLargeValuesLeaveRun(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		l.each(0, 3000, func(i int) *command.Op { return putOp(scatteredKey(i), noise(uint64(i), 100+i%100/99*400_000)) })
		l.compact()
		if time.Sleep(time.Minute); len(layoutOf(l.s).Runs) == 0 {
			t.Fatal("nothing has moved")
		}
		l.restart()
		l.each(0, 30, func(i int) *command.Op { return deleteOp(scatteredKey(100*i + 99)) })
		l.compact()
		if time.Sleep(time.Minute); sizeOnDisk(t, l.s) > 5*mb {
			t.Errorf("%d bytes are left", sizeOnDisk(t, l.s))
		}
	})
}

// TestMergeEndsInTightSpace gives a merge little more space than it needs to begin.
func TestMergeEndsInTightSpace(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{CacheBytes: 16 * mb})
		const keys = 1250
		for n := range 5 {
			l.each(n*keys, (n+1)*keys, func(i int) *command.Op { return putOp(scatteredKey(i), noise(uint64(i), 4000)) })
			l.compact()
			sizeOnDisk(t, l.s)
			l.s.SetFreeBytes(20 * mb) // enough to move, but not to merge
			time.Sleep(time.Minute)
		}
		before := len(layoutOf(l.s).Runs)
		l.s.SetFreeBytes(52 * mb)
		time.Sleep(10 * time.Minute)
		if after := layoutOf(l.s); len(after.Runs) >= before {
			t.Errorf("%d of %d runs are left; the merge is %v", len(after.Runs), before, after.Merge)
		}
	})
}
