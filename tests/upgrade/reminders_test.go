//go:build full

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// reminder is a job, and what the test has done to it.
type reminder struct {
	id, value string
	canceled  bool
	attempts  int64 // when it was canceled
}

// reminders changes jobs at random, with the library of the last release and with this one.
type reminders struct {
	t   *testing.T
	db  *replkv.DB
	q   queue.Queue[string]
	old func(words ...any) string
	rng *rand.Rand
	all []*reminder
}

// TestReminders adds, moves, cancels and looks up jobs while workers of both releases run them.
func TestReminders(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to run this test")
	}
	t.Parallel()
	seed := sweep.Seed()
	t.Logf("seed %d", seed)
	db := replkvtest.Open(t)
	r := &reminders{t: t, db: db, q: queue.Queue[string]{Store: db, Prefix: "q/"}, rng: rand.New(rand.NewPCG(seed, 2))}
	r.old = startProgram(t, db, "jobs", lastRelease)
	r.old("work")
	ctx, stop := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() { r.q.Work(ctx, 2, r.tally) })

	for range 600 {
		r.add()
		recent := r.all[max(0, len(r.all)-1-r.rng.IntN(30))]
		r.lookUp(recent)
		if r.rng.IntN(4) == 0 {
			r.cancel(recent)
		} else {
			r.move(recent)
		}
		time.Sleep(time.Duration(r.rng.IntN(10)) * time.Millisecond)
	}
	must(t, cluster.Poll(timeout, func() bool {
		n, err := r.q.Counts(ctx)
		return err == nil && n == queue.Counts{}
	}))
	r.checkResults()
	r.checkKeys()
}

// tally is like the function of that name in testdata/jobs.
func (r *reminders) tally(ctx context.Context, job *queue.Job[string]) error {
	if _, err := r.db.Set(ctx, "attempts/"+job.Value, nil); err != nil {
		return err
	}
	if job.Attempt == 1 && strings.HasSuffix(job.Value, "!") {
		return queue.RetryAfter(100*time.Millisecond, nil)
	}
	_, err := r.db.Update(ctx, func(tx *kv.Tx) error {
		return errors.Join(job.Finish(tx), tx.Set("results/"+job.Value, []byte("new")))
	})
	return err
}

func (r *reminders) delay() time.Duration {
	return time.Duration(r.rng.IntN(4)) * 70 * time.Millisecond
}

func (r *reminders) byOldRelease() bool { return r.rng.IntN(4) == 0 }

// item returns the zero Item if the key does not exist.
func (r *reminders) item(key string) kv.Item {
	items, err := r.db.GetMany(r.t.Context(), key)
	must(r.t, err)
	return items[key]
}

func (r *reminders) add() {
	job := &reminder{value: fmt.Sprint(len(r.all))}
	if r.rng.IntN(5) == 0 {
		job.value += "!"
	}
	if r.byOldRelease() {
		job.id = r.old("add", job.value, r.delay())
	} else {
		var err error
		job.id, err = r.q.Enqueue(r.t.Context(), job.value, queue.Delay(r.delay()))
		must(r.t, err)
	}
	r.all = append(r.all, job)
}

func (r *reminders) lookUp(job *reminder) {
	over := func() bool { return job.canceled || r.item("results/"+job.value).Key != "" }
	wasOver := over()
	state, info, err := r.q.Job(r.t.Context(), job.id)
	switch {
	case errors.Is(err, kv.ErrNotFound) && over():
	case err != nil || wasOver || info.Value != job.value:
		r.t.Fatalf("job %+v is %q, %+v, %v; want ErrNotFound if and only if it is over", job, state, info, err)
	}
}

// wasWaiting interprets the result of Cancel or Reschedule, as text.
func (r *reminders) wasWaiting(result string) bool {
	if result != "<nil>" && !strings.Contains(result, kv.ErrNotFound.Error()) {
		r.t.Fatalf("changing a job returned %s, want nil or ErrNotFound", result)
	}
	return result == "<nil>"
}

func (r *reminders) move(job *reminder) {
	if r.byOldRelease() {
		r.wasWaiting(r.old("move", job.id, r.delay()))
	} else {
		r.wasWaiting(fmt.Sprint(r.q.Reschedule(r.t.Context(), job.id, r.delay())))
	}
}

func (r *reminders) cancel(job *reminder) {
	var result string
	if r.byOldRelease() {
		result = r.old("cancel", job.id)
	} else {
		result = fmt.Sprint(r.q.Cancel(r.t.Context(), job.id))
	}
	attempts := r.item("attempts/" + job.value).Version
	if r.wasWaiting(result) {
		job.canceled = true
		job.attempts = attempts
	}
}

func (r *reminders) checkResults() {
	ended := map[string]int{}
	for _, job := range r.all {
		result := r.item("results/" + job.value)
		attempts := r.item("attempts/" + job.value).Version
		switch {
		case job.canceled && (result.Key != "" || attempts != job.attempts):
			r.t.Errorf("the canceled job %+v has %d attempts and the result %q, want no further attempt", job, attempts, result.Value)
		case job.canceled:
			ended["canceled"]++
		case result.Version != 1:
			r.t.Errorf("job %+v has finished %d times, want once", job, result.Version)
		default:
			ended[string(result.Value)]++
		}
	}
	r.t.Logf("jobs ended like this: %v", ended)
	if len(ended) != 3 {
		r.t.Error("want jobs that were canceled, and jobs that each release has finished")
	}
}

// checkKeys lets the hints expire, by revoking their leases. Only the keys of the workers may be
// left.
func (r *reminders) checkKeys() {
	ctx := r.t.Context()
	hints := 0
	for hint, err := range r.db.Scan(ctx, kv.Prefix("q/moved/")) {
		must(r.t, err)
		lease, err := r.db.TimeToLive(ctx, hint.Lease)
		if err != nil || lease.Remaining > time.Hour+time.Minute {
			r.t.Fatalf("the hint %s has the lease %+v, %v; want it to end in about an hour", hint.Key, lease, err)
		}
		must(r.t, r.db.Revoke(ctx, hint.Lease))
		hints++
	}
	if hints == 0 {
		r.t.Error("no hint was left to expire, want those of rescheduled jobs that have run")
	}
	for item, err := range r.db.Scan(ctx, kv.Prefix("q/")) {
		if err != nil || !strings.HasPrefix(item.Key, "q/workers/") {
			r.t.Errorf("the key %q is left, want only those of workers: %v", item.Key, err)
		}
	}
}
