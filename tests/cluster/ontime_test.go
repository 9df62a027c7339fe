package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// expiringStore is a single store whose commits take as long as the test says.
type expiringStore struct {
	*Cluster
	t  *testing.T
	fs *faultfs.FS
}

func withExpiringStore(t *testing.T, test func(t *testing.T, s *expiringStore)) {
	synctest.Test(t, func(t *testing.T) {
		s := &expiringStore{t: t}
		s.Cluster = NewCluster(t, 1, singleIfAlone, func(c *Cluster) {
			c.edges = func(_ int, e *hook.Edges) {
				s.fs = faultfs.New(e.FS)
				*e = hook.Edges{FS: s.fs, Changed: e.Changed}
			}
		})
		test(t, s)
	})
}

func (s *expiringStore) commitsTake(d time.Duration) {
	s.fs.SetFault(faultfs.Slow(d, faultfs.Of(faultfs.Sync, "/log/")))
}

func (s *expiringStore) fill(prefix string, n int, ttl time.Duration) {
	w := replkv.NewBulkWriter(s.t.Context(), s.DB(0))
	for i := range n {
		noErrors(s.t, w.Set(fmt.Sprint(prefix, i), nil, replkv.TTL(ttl)))
	}
	noErrors(s.t, w.Flush())
}

func (s *expiringStore) login(key string, ttl time.Duration) replkv.LeaseID {
	setFor(s.t, s.DB(0), key, ttl)
	item, err := s.DB(0).Get(s.t.Context(), key)
	noErrors(s.t, err)
	return item.Lease
}

func TestBacklogDelaysNoOtherLease(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		s.fill("quota/", 8000, 9*time.Second)
		time.Sleep(8100 * time.Millisecond)
		hold(t, db, "lock", time.Second)
		setFor(t, db, "token", time.Second)
		s.commitsTake(200 * time.Millisecond)
		time.Sleep(2 * time.Second)
		if exists(t, db, "lock") {
			t.Error("the lock has waited for the backlog")
		}
		if exists(t, db, "token") {
			t.Error("a key with another TTL has waited for the backlog")
		}
		if n := db.Status().Leases; n < 1000 || n > 7000 {
			t.Errorf("%d leases are left, so the backlog is not in progress", n)
		}
	})
}

// TestExpiryKeepsUpWithWriters creates more keys with each commit than a usual round ends. The
// writers go on until the keys of ten TTLs have been checked, because rounds return to their usual
// size without them.
func TestExpiryKeepsUpWithWriters(t *testing.T) {
	sweep.Heavy(t)
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		const writers, keys, ttl, maxDelay = 20, 128, time.Second, 2 * time.Second
		db := s.DB(0)
		s.commitsTake(100 * time.Millisecond)
		end := time.Now().Add(10 * ttl)
		var wg sync.WaitGroup
		for writer := range writers {
			wg.Go(func() {
				for n := 0; time.Now().Before(end.Add(ttl + maxDelay)); n++ {
					prefix := fmt.Sprint(writer, "/", n, "/")
					var txn replkv.Txn
					for i := range keys {
						op := replkv.SetOp(fmt.Sprint(prefix, i), nil)
						op.TTL = ttl
						txn.Then = append(txn.Then, op)
					}
					if _, err := db.Txn(t.Context(), txn); err != nil {
						t.Error(err)
						return
					}
					if time.Now().After(end) {
						continue
					}
					wg.Go(func() {
						time.Sleep(ttl + maxDelay)
						if left, err := db.Count(t.Context(), replkv.Prefix(prefix), replkv.Local()); left > 0 || err != nil {
							t.Errorf("%d keys of %s are late: %v", left, prefix, err)
						}
					})
				}
			})
		}
		wg.Wait()
	})
}

// TestSlowCommitDoesNotUseUpATTL stalls a Set, and then a keep-alive, for longer than the TTL.
func TestSlowCommitDoesNotUseUpATTL(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		var id replkv.LeaseID
		for i, call := range []func(){
			func() { id = s.login("k", time.Second) },
			func() {
				_, err := db.KeepAliveOnce(t.Context(), id)
				noErrors(t, err)
			},
		} {
			s.commitsTake(3 * time.Second)
			time.AfterFunc(time.Second, func() { s.commitsTake(0) })
			call()
			time.Sleep(990 * time.Millisecond)
			if !exists(t, db, "k") {
				t.Fatalf("the key has ended within its TTL after call %d", i)
			}
		}
		time.Sleep(20 * time.Millisecond)
		if exists(t, db, "k") {
			t.Error("the key has outlived its TTL")
		}
	})
}

func TestKeepAliveOfALockDoesNotWaitForTheLog(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		lock, login := hold(t, db, "lock", time.Minute), s.login("login", time.Minute)
		s.commitsTake(2 * time.Second)
		logged := make(chan error, 1)
		go func() {
			_, err := db.KeepAliveOnce(t.Context(), login)
			logged <- err
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := db.KeepAliveOnce(ctx, lock)
		noErrors(t, errors.Join(err, <-logged))
	})
}

// TestRenewedKeyEndsByTheClock keeps keys alive until the store has stopped.
func TestRenewedKeyEndsByTheClock(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		ends := []func(int){s.Stop, s.Crash, func(i int) {
			noErrors(t, s.DB(i).Close())
			s.Crash(i)
		}}
		for i, end := range ends {
			db, id := s.DB(0), s.login("login", time.Hour)
			s.commitsTake(5 * time.Millisecond)
			var wg sync.WaitGroup
			wg.Go(func() {
				for err := error(nil); err == nil; time.Sleep(100 * time.Microsecond) {
					_, err = db.KeepAliveOnce(t.Context(), id)
				}
			})
			time.Sleep(50 * time.Millisecond)
			s.outage(end, 2*time.Hour)
			wg.Wait()
			if exists(t, s.DB(0), "login") {
				t.Errorf("the key has outlived the downtime after stop %d", i)
			}
		}
	})
}
