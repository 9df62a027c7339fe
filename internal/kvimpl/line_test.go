package kvimpl

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/kvmodel"
	"github.com/replkv/replkv/kv"
)

const lineRun = 10 * time.Millisecond

// lineTest has lines at revision 1, and records who has returned from Await.
type lineTest struct {
	Lines
	t *testing.T

	recording sync.Mutex
	returned  []string
}

func newLineTest(t *testing.T) *lineTest {
	lt := &lineTest{t: t}
	lt.Revision = func() kv.Revision { return 1 }
	return lt
}

func (lt *lineTest) ask(ctx context.Context, name string, req TurnRequest) {
	go func() {
		rev := lt.Await(ctx, req)
		lt.recording.Lock()
		defer lt.recording.Unlock()
		lt.returned = append(lt.returned, fmt.Sprint(name, rev))
	}()
	synctest.Wait()
}

// queue lets one Update for each letter ask for the key "k".
func (lt *lineTest) queue(letters string) {
	for _, name := range letters {
		lt.ask(lt.t.Context(), string(name), request("k"))
	}
}

// want checks who has returned since the last call, and with which revision.
func (lt *lineTest) want(returned ...string) {
	lt.t.Helper()
	synctest.Wait()
	lt.recording.Lock()
	defer lt.recording.Unlock()
	slices.Sort(lt.returned)
	if !slices.Equal(lt.returned, returned) {
		lt.t.Errorf("%v have returned, want %v", lt.returned, returned)
	}
	lt.returned = nil
}

func request(key string) TurnRequest { return TurnRequest{Key: key, Run: lineRun} }

// askAgain asks for the key "k", as a holder does that has lost at a snapshot.
func (lt *lineTest) askAgain(name string, lost kv.Revision) {
	req := request("k")
	req.Lost = lost
	lt.ask(lt.t.Context(), name, req)
}

func outsiderTxn(snapshot kv.Revision) *kv.Txn {
	return &kv.Txn{If: []kv.Compare{kv.Unchanged(kv.Key("k"), snapshot)}}
}

func holderTxn(snapshot kv.Revision) *kv.Txn {
	l := &loser{key: "k", snapshot: snapshot}
	return new(l.marked(*outsiderTxn(snapshot)))
}

func TestOnlyTheHolderEndsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lt := newLineTest(t)
		lt.queue("abc")
		lt.ask(t.Context(), "other", request("another key"))
		lt.want("a1", "other1")
		lt.Applied(outsiderTxn(1), true, 2)
		lt.askAgain("liar", 1)
		lt.Applied(holderTxn(1), false, 2)
		lt.want()
		lt.askAgain("a", 1)
		lt.want("a2")
		lt.Applied(holderTxn(2), true, 3)
		lt.want("b3")
		for rev := range kv.Revision(runsInTurn) {
			lt.Applied(holderTxn(3+rev), false, 4+rev)
			lt.askAgain("b", 3+rev)
			if rev < runsInTurn-1 {
				lt.want(fmt.Sprint("b", 4+rev))
			}
		}
		lt.want(fmt.Sprint("c", 3+runsInTurn))
	})
}

func TestSilentHoldersArePassedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lt := newLineTest(t)
		lt.ask(t.Context(), "liar", TurnRequest{Key: "k", Run: math.MaxInt64})
		lt.queue("abcdef")
		lt.want("liar1")
		time.Sleep(2*maxRun + lastPause)
		lt.want("a1", "b1")
		time.Sleep(2*lineRun + lastPause)
		lt.want("c1", "d1", "e1", "f1")
		time.Sleep(2*lineRun + lastPause)
		synctest.Wait()
		if lt.inUse.Load() || lt.waiting != 0 {
			t.Errorf("%d lines and %d Updates are left", len(lt.byKey), lt.waiting)
		}
	})
}

func TestNoTurnIsWastedOnCallersThatGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lt := newLineTest(t)
		canceled, cancel := context.WithCancel(t.Context())
		late, stop := context.WithTimeout(t.Context(), lineRun/2)
		defer stop()
		lt.queue("a")
		lt.ask(canceled, "canceled", request("k"))
		lt.ask(late, "late", request("k"))
		lt.queue("b")
		cancel()
		lt.want("a1", "canceled0")
		lt.Applied(holderTxn(1), true, 2)
		lt.want("b2")
	})
}

func TestLineLeavesGapForOutsiders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lt := newLineTest(t)
		lose := func() {
			for range lossesBeforeGap {
				lt.Applied(outsiderTxn(0), false, 1)
			}
		}
		lt.queue("abcd")
		lt.want("a1")
		lose()
		lt.Applied(holderTxn(1), true, 1)
		for range commitsInGap {
			lt.want()
			lt.Applied(outsiderTxn(1), true, 1)
		}
		lt.want("b1")
		lose()
		lt.Applied(holderTxn(1), true, 1)
		lt.want()
		time.Sleep(2*lineRun + courtesy)
		lt.want("c1")
		lose() // too few after an unused gap
		lt.Applied(holderTxn(1), true, 1)
		lt.want("d1")
	})
}

func TestLinesAreLimited(t *testing.T) {
	for name, key := range map[string]func(int) string{
		"one key":   func(int) string { return "k" },
		"many keys": func(i int) string { return fmt.Sprint(i) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lt := newLineTest(t)
				if lt.join(request(strings.Repeat("k", maxLineKeyBytes+1)), &waiter{turn: make(chan kv.Revision, 1)}) != nil {
					t.Error("a long key has got a line")
				}
				for i := range 2 * maxWaiting {
					lt.join(request(key(i)), &waiter{turn: make(chan kv.Revision, 1)})
				}
				if max(lt.waiting, len(lt.byKey)) != maxWaiting {
					t.Errorf("%d Updates wait in %d lines", lt.waiting, len(lt.byKey))
				}
			})
		})
	}
}

// laggingLine gives each turn at revision 1, and records the keys.
type laggingLine struct{ keys []string }

func (l *laggingLine) AwaitTurn(_ context.Context, req TurnRequest) (Turn, error) {
	l.keys = append(l.keys, req.Key)
	return Turn{Revision: 1}, nil
}

// TestUpdateAsksForContendedKey also checks that a turn never takes an Update back before a change
// that it has lost to.
func TestUpdateAsksForContendedKey(t *testing.T) {
	for written, want := range map[string][]string{"hot": {"hot"}, "cold": nil} {
		synctest.Test(t, func(t *testing.T) {
			s := &modelStore{m: kvmodel.New()}
			line := &laggingLine{}
			var changed kv.Revision
			store := Store{Txn: s.Txn, Line: line}
			store.Begin = func(ctx context.Context, after kv.Revision) (kv.Snapshot, func(), error) {
				if after != 0 && after < changed { // 0 asks for the newest revision
					t.Errorf("a run may begin at revision %d, after a loss to %d", after, changed)
				}
				return s.Begin(ctx, after)
			}
			runs := 0
			_, err := Update(t.Context(), store, new(Turns), kv.TxLimits{}, func(tx *kv.Tx) error {
				tx.Get("cold")
				tx.Get("hot")
				if runs++; runs <= lossesBeforeLine {
					res, _ := s.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.SetOp("hot", nil)}})
					changed = res.Revision
				}
				return tx.Set(written, nil)
			}, func() {})
			if err != nil || !slices.Equal(line.keys, want) {
				t.Errorf("an Update that writes %q has asked for %q: %v", written, line.keys, err)
			}
		})
	}
}

func TestSlowHolderThatLosesGivesWayToFastOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lt := newLineTest(t)
		lt.ask(t.Context(), "slow", TurnRequest{Key: "k", Run: 50 * lineRun})
		lt.queue("a")
		lt.want("slow1")
		lt.Applied(holderTxn(1), false, 2)
		lt.want("a2")
	})
}
