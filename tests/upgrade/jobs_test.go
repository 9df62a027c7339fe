//go:build full

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// TestSharedQueue passes jobs back and forth between workers of the last release and of this one.
func TestSharedQueue(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to run this test")
	}
	t.Parallel()
	const century = 100 * 365 * 24 * time.Hour
	db := replkvtest.Open(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*timeout)
	defer cancel()
	old := startProgram(t, db, "jobs", lastRelease)
	q := queue.Queue[string]{Store: db, Prefix: "q/", MaxAttempts: 2, Backoff: func(int) time.Duration { return 0 }}
	want := func(got, want string) {
		t.Helper()
		if got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	var last *queue.Job[string]
	work := func(do func() error) string { // one job
		ctx, stop := context.WithTimeout(ctx, timeout)
		defer stop()
		last = new(queue.Job[string])
		q.Work(ctx, 1, func(_ context.Context, job *queue.Job[string]) error { last = job; stop(); return do() })
		return fmt.Sprint(last.Value, "#", last.Attempt)
	}
	finish := func() error { return nil }
	revoke := func() {
		leases, err := db.Leases(ctx)
		must(t, err)
		for _, l := range leases {
			must(t, db.Revoke(ctx, l.ID))
		}
	}
	every := func(name string) {
		ctx, stop := context.WithTimeout(ctx, time.Second)
		defer stop()
		if err := q.Repeat(ctx, name, queue.Interval(century), name, queue.SkipUnfinished()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	}

	want(old("enqueue a"), "<nil>")
	want(work(func() error { return queue.Postpone(0) }), "a#1")
	want(old("finish"), "a#1")

	// Each release respects the other one's period, and a job keeps its period in the hands of the
	// last release.
	want(old("every b"), "true")
	every("b")
	want(work(finish), "b#1")
	every("c")
	want(old("every c"), "true")
	want(old("fail"), "c#1")
	for dead, err := range q.DeadLetters(ctx) {
		must(t, errors.Join(err, q.Retry(ctx, dead.ID)))
	}
	want(work(finish), "c#1")
	want(last.Period.String(), time.Now().UTC().Truncate(century).String())

	// The last release rescues a job of this one.
	_, err := q.Enqueue(ctx, "d")
	must(t, err)
	want(work(func() error { revoke(); want(old("finish"), "d#2"); return nil }), "d#1")

	// It runs a job that is marked to run alone.
	_, err = db.Update(ctx, func(tx *kv.Tx) error {
		return errors.Join(tx.Set("q/values/E", []byte(`"e"`)), tx.Set("q/waiting/ready/20000101T000000.000000000/E", []byte(`{"attempts":1,"alone":true,"waits":1}`)))
	})
	must(t, err)
	want(old("finish"), "e#2")

	// It runs unique jobs. A request that arrives meanwhile is not lost, and waits for the running job.
	unique := func(value, key string) {
		_, err := q.Enqueue(ctx, value, queue.Unique(key))
		must(t, err)
	}
	unique("f", "never again")
	want(old("finish"), "f#1")
	unique("g", "again")
	unique("merged", "again")
	want(old("hold"), "g#1")
	unique("h", "again")
	unique("merged", "again")
	brief, stop := context.WithTimeout(ctx, time.Second)
	q.Work(brief, 1, func(_ context.Context, job *queue.Job[string]) error {
		t.Errorf("%s runs beside g", job.Value)
		return nil
	})
	stop()
	revoke()
	first := work(finish)
	second := work(finish)
	want(min(first, second)+" "+max(first, second), "g#2 h#1")

	for _, prefix := range []string{"q/values/", "q/waiting/", "q/running/", "q/dead/", "q/unique/"} {
		if n, err := db.Count(ctx, kv.Prefix(prefix)); n != 0 || err != nil {
			t.Errorf("%d keys are left below %s, %v", n, prefix, err)
		}
	}
}
