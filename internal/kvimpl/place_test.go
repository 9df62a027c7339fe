package kvimpl

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/kvmodel"
	"github.com/replkv/replkv/kv"
)

const commitTime = 50 * time.Millisecond

// burst runs n Updates at once, which all read "first". It returns the number of runs, and the time
// for all.
func burst(t *testing.T, n int, write func(tx *kv.Tx, caller, run int) error) (int, time.Duration) {
	s := &modelStore{m: kvmodel.New()}
	slow := Store{Begin: s.Begin, Txn: func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
		time.Sleep(commitTime)
		return s.Txn(ctx, txn)
	}}
	var turns Turns
	var runs atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for caller := range n {
		wg.Go(func() {
			run := 0
			_, err := Update(t.Context(), slow, &turns, kv.TxLimits{}, func(tx *kv.Tx) error {
				runs.Add(1)
				run++
				tx.Get("first")
				return write(tx, caller, run)
			}, func() {})
			if err != nil {
				t.Error(err)
			}
		})
	}
	synctest.Wait()
	s.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.SetOp("first", nil)}}) // so that each first run conflicts
	wg.Wait()
	return int(runs.Load()), time.Since(began)
}

func TestUpdatesKeepTheirPlaces(t *testing.T) {
	for name, stall := range map[string]time.Duration{"the queue moves": 0, "one Update stalls": 3 * timeout} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const n = 200
				var stalled atomic.Bool
				runs, took := burst(t, n, func(tx *kv.Tx, _, run int) error {
					if run == 2 && !stalled.Swap(true) {
						time.Sleep(stall)
					}
					return tx.Set("first", nil)
				})
				if runs > 4*n || took > (n+10)*commitTime+min(stall, timeout) {
					t.Errorf("%d Updates took %d runs and %v", n, runs, took)
				}
			})
		})
	}
}

// TestIndependentUpdatesLeaveTheQueue has Updates that share their first key, but do not conflict
// with each other.
func TestIndependentUpdatesLeaveTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, took := burst(t, 200, func(tx *kv.Tx, caller, _ int) error { return tx.Set(fmt.Sprint(caller), nil) })
		if took > timeout+2*commitTime {
			t.Errorf("they took %v", took)
		}
	})
}

// TestStuckQueueHoldsNoUpdateBack has an Update that conflicts twice, behind many that wait for it
// to return, as the callers of a nested Update do.
func TestStuckQueueHoldsNoUpdateBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &modelStore{m: kvmodel.New()}
		var turns Turns
		update := func(conflicts int, then func()) {
			_, err := Update(t.Context(), Store{Begin: s.Begin, Txn: s.Txn}, &turns, kv.TxLimits{}, func(tx *kv.Tx) error {
				tx.Get("first")
				if conflicts > 0 {
					s.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.SetOp("first", nil)}})
				} else {
					then()
				}
				return tx.Set("other", nil)
			}, func() { conflicts-- })
			if err != nil {
				t.Error(err)
			}
		}
		returned := make(chan struct{})
		var wg sync.WaitGroup
		for range 30 {
			wg.Go(func() { update(1, func() { <-returned }) })
		}
		synctest.Wait()
		began := time.Now()
		update(2, func() {})
		if took := time.Since(began); took > 2*timeout {
			t.Errorf("it took %v", took)
		}
		close(returned)
		wg.Wait()
	})
}
