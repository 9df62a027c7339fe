package fulldisk

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// These are scenes that few seeds reach in their pure form. Long keys have the same effect as many
// short ones, at a fraction of the cost.

var smallest = setting{members: 1, total: 64 * mib, free: 64 * mib}

func TestDeletingKeys(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 1000, valueBytes: 16, writers: 1, pause: 100 * time.Millisecond}, math.MaxInt64)
	})
}

// enlarge gives a member a disk that never gets full.
func (w *world) enlarge(member int) {
	d := w.disks[member]
	d.mu.Lock()
	defer d.mu.Unlock()
	d.total, d.free = d.total+10_000*mib, d.free+10_000*mib
}

// leave lets another program take all of a member's disk but so many bytes, also of what the member
// then frees.
func (w *world) leave(member int, bytes int64) {
	d := w.disks[member]
	w.must("MkdirAll", d.MkdirAll("neighbour", 0o700))
	for i := range 5 {
		usage, err := d.GetDiskUsage("")
		w.must("GetDiskUsage", err)
		w.must("Occupy", disk.Occupy(d, fmt.Sprint("neighbour/", i), max(0, int64(usage.AvailBytes)-bytes)))
		time.Sleep(3 * time.Second)
	}
}

// TestDeletingThroughLargerDisk deletes through a member that has space, while the other two are
// full.
func TestDeletingThroughLargerDisk(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.enlarge(2)
		w.must("Lead", w.cluster.Lead(0))
		w.write(shape{keyBytes: 1000, valueBytes: 16, writers: 1, pause: 100 * time.Millisecond}, math.MaxInt64)
		for range 2 {
			w.sleep(2 * time.Second)
			if err := w.clearThrough(w.cluster.DB(2), dataPrefix); !errors.Is(err, replkv.ErrQuota) {
				w.Errorf("with member %d as the leader, the deletion has returned %v", w.leader(), err)
			}
			w.must("Lead", w.cluster.Lead(2))
		}
		w.sleep(5 * time.Second)
		w.verify()
	})
}

// TestDeletingBesideAWrite checks that a write in the same Txn does not hide a deletion from the
// followers' limit.
func TestDeletingBesideAWrite(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.enlarge(2)
		w.must("Lead", w.cluster.Lead(2))
		w.write(shape{keyBytes: 1000, valueBytes: 16, writers: 1, pause: 100 * time.Millisecond}, 12*mib)
		w.leave(0, 20*mib)
		w.leave(1, 20*mib)
		txn := replkv.Txn{Then: []replkv.Op{replkv.DeleteOp(replkv.Prefix(dataPrefix)), replkv.SetOp("cleared", nil)}}
		if _, err := w.cluster.DB(2).Txn(w.Context(), txn); !errors.Is(err, replkv.ErrQuota) {
			w.Errorf("the Txn has returned %v", err)
		}
		w.sleep(5 * time.Second)
	})
}

// TestDeletingWithoutOneVoter checks that a follower that the quorum needs is no minority.
func TestDeletingWithoutOneVoter(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.enlarge(2)
		w.must("Lead", w.cluster.Lead(2))
		w.write(shape{keyBytes: 1000, valueBytes: 16, writers: 1, pause: 100 * time.Millisecond}, 8*mib)
		w.must("Stop", w.cluster.Stop(0))
		w.leave(1, 20*mib)
		if _, err := w.cluster.DB(2).DeleteRange(w.Context(), replkv.Prefix(dataPrefix)); !errors.Is(err, replkv.ErrQuota) {
			w.Errorf("DeleteRange has returned %v", err)
		}
	})
}

// TestDeletingPastOneFullFollower checks that a follower that deletions cannot save holds them up
// only for a while.
func TestDeletingPastOneFullFollower(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.must("Lead", w.cluster.Lead(0))
		db := w.cluster.DB(0)
		for i := range 40 { // more than the follower reports space for, but too few to stop it
			_, err := db.Set(w.Context(), fmt.Sprintf("%s%01000d", dataPrefix, i), nil)
			w.must("Set", err)
		}
		w.leave(2, 2*mib)
		if _, err := db.DeleteRange(w.Context(), replkv.Prefix(dataPrefix)); !errors.Is(err, replkv.ErrQuota) {
			w.Errorf("while the follower may still recover, DeleteRange has returned %v", err)
		}
		w.sleep(11 * time.Minute)
		_, err := db.DeleteRange(w.Context(), replkv.Prefix(dataPrefix))
		w.must("DeleteRange", err)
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

func TestKeysWithTTLLeftAlone(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 1000, valueBytes: 16, ttl: 90 * time.Second, writers: 1, pause: 10 * time.Millisecond}, math.MaxInt64)
		w.sleep(time.Minute)
		w.verify()
		w.sleep(time.Minute)
		waiting := w.single.Status().Leases
		w.say("%d keys wait for their expiry", waiting)
		w.compact()
		w.sleep(time.Minute)
		if left := w.single.Status().Leases; left > 0 && left == waiting {
			w.Error("no key has expired after a compaction")
		}
	})
}

func TestGrantedLeasesEndOnFullDisk(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		for err := error(nil); !errors.Is(err, replkv.ErrQuota); w.sleep(5 * time.Millisecond) {
			w.must("write", err)
			var lease replkv.LeaseID
			if lease, err = w.single.Grant(w.Context(), time.Minute); err == nil {
				txn, _ := w.txn(shape{keyBytes: 1000})
				for i := range txn.Then {
					txn.Then[i].Lease = lease
				}
				_, err = w.single.Txn(w.Context(), txn)
			}
		}
		w.beginBackup()            // which keeps the files that compactions replace
		w.sleep(100 * time.Second) // verify then finds none of the keys
	})
}

func TestManyEmptyRangesFit(t *testing.T) {
	play(t, 0, setting{members: 1, total: 100 << 30, free: 900 * mib}, func(w *world) {
		var txn replkv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, replkv.DeleteOp(replkv.Prefix(fmt.Sprint(i, "/"))))
		}
		_, err := w.single.Txn(w.Context(), txn)
		w.must("Txn", err)
	})
}

// take lets another program take all but so many bytes of the disk.
func (w *world) take(left int64) {
	usage, _ := w.disks[0].GetDiskUsage("")
	w.must("take space", disk.Occupy(w.disks[0], "other", int64(usage.AvailBytes)-left))
}

// TestLocksEndWhileDeletionsWait leaves so little space that no other key can be deleted.
func TestLocksEndWhileDeletionsWait(t *testing.T) {
	play(t, 0, smallest, func(w *world) {
		ctx, db := w.Context(), w.single
		expiring, err := db.Grant(ctx, 10*time.Second)
		w.must("Grant", err)
		_, errLeased := db.Set(ctx, "leased", nil, replkv.WithLease(expiring))
		_, errTTL := db.Set(ctx, "ttl", nil, replkv.TTL(5*time.Second))
		w.must("Set", errors.Join(errLeased, errTTL))
		var mutexes [2]*concurrency.Mutex
		for i := range mutexes {
			s, err := concurrency.NewSession(ctx, db, 0)
			w.must("NewSession", err)
			defer s.Close(ctx)
			mutexes[i] = concurrency.NewMutex(s, "lock/")
		}
		_, err = mutexes[0].Lock(ctx)
		w.must("Lock", err)
		locked := make(chan error, 1)
		go func() { _, err := mutexes[1].Lock(ctx); locked <- err }()
		w.sleep(time.Second)

		w.take(mib/2 - 64<<10) // deletions leave half a MiB, and a compaction may free a few blocks
		w.sleep(20 * time.Second)
		if _, err := db.Delete(ctx, "ttl"); !errors.Is(err, replkv.ErrQuota) {
			w.Errorf("deleting a key whose expiry must wait: %v", err)
		}
		if _, err := db.Get(ctx, "leased"); !errors.Is(err, replkv.ErrNotFound) {
			w.Errorf("the key of an expired lease: %v", err)
		}
		w.must("Unlock", mutexes[0].Unlock(ctx))
		w.must("the waiter's turn", <-locked)
		w.compact()

		w.must("free space", w.disks[0].Remove("other"))
		w.sleep(10 * time.Second)
		if _, err := db.Get(ctx, "ttl"); !errors.Is(err, replkv.ErrNotFound) {
			w.Errorf("the key with a TTL, once there is space: %v", err)
		}
	})
}

// TestLogOfLargeDisk opens a store on the smallest disk, which its log with files of 16 MiB and a
// spare file fill to the last byte.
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
