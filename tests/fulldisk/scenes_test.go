package fulldisk

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// These are scenes that few seeds reach in their pure form. Long keys have the same effect as many short ones, at a
// fraction of the cost.

var smallest = setting{members: 1, total: 64 * mib, free: 64 * mib}

func TestDeletingKeys(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 1000, valueBytes: 16, writers: 1, pause: 100 * time.Millisecond}, math.MaxInt64)
	})
}

func TestOverwritingOneKey(t *testing.T) {
	sweep.Heavy(t)
	for _, bytes := range []int{100_000, mib} {
		play(t, 0, smallest, func(w *world) {
			if !w.write(shape{keyBytes: 2, valueBytes: bytes, keys: 1, writers: 1, pause: time.Duration(bytes/20_000) * time.Second}, 60*mib) {
				w.must("a write", errors.New("it was refused, although the history has less than 15 MB"))
			}
		})
	}
}

// TestLogOfLargeDisk opens a store on the smallest disk, which its log with files of 16 MiB and a spare file fill to the last byte.
func TestLogOfLargeDisk(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, setting{members: 1, total: 100 << 30, free: 100 << 30}, func(w *world) {
		w.write(shape{keyBytes: 2, valueBytes: mib, keys: 1, writers: 1, pause: time.Millisecond}, 47*mib)
		w.compact()
		w.sleep(time.Minute)
		w.stop(0, true)
		d := w.disks[0]
		w.must("remove the ballast", d.Remove("data/ballast"))
		d.total, d.free = smallest.total, smallest.total-(d.total-d.free)
		w.must("create a spare file", disk.Occupy(d, "data/log/spare-00000001-0000000000000001.log", d.free))
		w.start(0)
		w.sleep(5 * time.Second)
		if usage := d.usage(); usage["log"] > 17<<10 {
			w.Errorf("the log has not given up its files: %v", usage)
		}
	})
}

func TestClosedStoreIsSmall(t *testing.T) {
	play(t, 0, setting{members: 1, total: 100 << 30, free: 100 << 30}, func(w *world) {
		w.write(shape{keyBytes: 16, valueBytes: 50_000, writers: 1, pause: 10 * time.Millisecond}, 19e6)
		w.stop(0, false)
		if d := w.disks[0]; d.total-d.free > 60e6 {
			w.Errorf("19 MB of data take %d bytes: %v", d.total-d.free, d.usage())
		}
		w.say("closed")
		w.start(0)
	})
}
