package store

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

const testQueues, passedItems = 100, 200

func itemKey(queue, item int) string { return fmt.Sprintf("q%03d/%05d", queue, item) }

// drainedQueues returns a store with queues in which only the last item is left.
func drainedQueues(t *testing.T) *loader {
	l := memLoader(t, Options{})
	l.each(0, testQueues*(passedItems+1), func(i int) *command.Op { return setOp(itemKey(i/(passedItems+1), i%(passedItems+1)), "x") })
	time.Sleep(time.Minute)
	for q := range testQueues {
		l.one(&command.Op{Kind: command.DeleteRange, Key: []byte(itemKey(q, 0)), To: []byte(itemKey(q, passedItems))})
	}
	time.Sleep(time.Minute)
	return l
}

// TestSurveyJumpsOverGaps checks that a survey reads deleted keys only if that gives it a better
// filter.
func TestSurveyJumpsOverGaps(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		l := drainedQueues(t)
		x := l.s.eng.Load().index
		survey := func() int64 {
			before := x.TestHooks().Visits()
			if err := x.Survey(t.Context(), func() error { return nil }); err != nil {
				t.Fatal(err)
			}
			return x.TestHooks().Visits() - before
		}
		survey()
		if n := survey(); n > 10*testQueues {
			t.Errorf("a survey took %d steps for %d live keys", n, testQueues)
		}
		l.one(&command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
		time.Sleep(time.Minute)
		survey()
		if rows := x.TestHooks().Stats().SurveyedKeys; rows != testQueues {
			t.Errorf("after the deleted keys were removed, the filter has %d keys, want %d", rows, testQueues)
		}
	})
}

// TestGapReachesLowerBound checks that a scan for the head of a queue has nothing to read before
// the gap.
func TestGapReachesLowerBound(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		l := drainedQueues(t)
		queue := kv.Prefix("q007/")
		wantHead := func(want string) {
			t.Helper()
			if items, _, _, err := l.s.Scan(queue, Page{Limit: 1}); err != nil || len(items) != 1 || items[0].Key != want {
				t.Fatalf("the head is %v, %v, want %s", items, err, want)
			}
		}
		wantHead(itemKey(7, passedItems))
		wantHead(itemKey(7, passedItems))
		s := row.SpanOf(queue.Bounds())
		if g := l.s.eng.Load().index.TestHooks().FirstGap(s); g.Lower != s.Lower {
			t.Errorf("the gap begins at %q, want %q", g.Lower, s.Lower)
		}
		l.one(setOp("q007/!", "x"))
		wantHead("q007/!")
	})
}
