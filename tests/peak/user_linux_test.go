//go:build full

package peak

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// pace is the pause between the calls of a goroutine.
const pace = 100 * time.Millisecond

// reporter writes lines of the form "kind: text" for the test.
type reporter struct {
	out  io.Writer
	name string
}

func (r reporter) print(kind, text string) {
	fmt.Fprintf(r.out, "%s: %s\n", kind, strings.ReplaceAll(text, "\n", " "))
}

func (r reporter) note(format string, args ...any) {
	r.print("note", r.name+": "+fmt.Sprintf(format, args...))
}

func (r reporter) violation(format string, args ...any) {
	r.print("violation", r.name+": "+fmt.Sprintf(format, args...))
}

// caller repeats calls, and reports their errors and durations.
type caller struct {
	reporter
	stopped atomic.Bool
	calls   sync.WaitGroup
}

func (c *caller) repeat(what string, pause time.Duration, call func() error) {
	c.calls.Go(func() {
		var took []time.Duration
		for ; len(took) == 0 || !c.stopped.Load(); time.Sleep(pause) {
			began := time.Now()
			if err := call(); err != nil {
				c.violation("%s failed: %v", what, err)
			}
			took = append(took, time.Since(began).Round(time.Millisecond))
		}
		slices.Sort(took)
		c.note("%s: %d calls, median %v, longest %v", what, len(took), took[len(took)/2], slices.Max(took))
	})
}

func (c *caller) stop() {
	c.stopped.Store(true)
	c.calls.Wait()
}

// user holds a lock, reads, writes and watches its own key, and works on a queue that all users
// share.
type user struct {
	caller
	store            concurrency.Store
	lock             *concurrency.Lock
	written, watched atomic.Int64 // the latest revisions of the key
}

func newUser(out io.Writer, name string, store concurrency.Store) *user {
	return &user{caller: caller{reporter: reporter{out, name}}, store: store}
}

func (u *user) start(ctx context.Context) (err error) {
	if u.lock, err = concurrency.Acquire(ctx, u.store, "locks/"+u.name, concurrency.LockConfig{}); err != nil {
		return err
	}
	created, err := u.store.Set(ctx, u.name, nil)
	if err != nil {
		return err
	}
	go u.watch(ctx, created)
	u.repeat("Set", pace, func() error {
		revision, err := u.store.Set(ctx, u.name, nil)
		if err == nil {
			u.written.Store(int64(revision))
		}
		return err
	})
	u.repeat("Get", pace, func() error {
		_, err := u.store.Get(ctx, u.name)
		return err
	})
	u.startJobs(ctx)
	return nil
}

func (u *user) watch(ctx context.Context, created kv.Revision) {
	version := int64(1)
	for change, err := range u.store.Watch(ctx, kv.Key(u.name), kv.AfterRevision(created)) {
		if err != nil {
			u.violation("the watch ended: %v", err)
			return
		}
		for _, e := range change.Events {
			if e.Item.Version != version+1 {
				u.violation("the watch delivered version %d after %d", e.Item.Version, version)
			}
			version = e.Item.Version
			u.watched.Store(int64(change.Revision))
		}
	}
}

func jobsIn(store concurrency.Store) *queue.Queue[string] {
	return &queue.Queue[string]{Store: store, Prefix: "jobs/"}
}

func (u *user) startJobs(ctx context.Context) {
	jobs := jobsIn(u.store)
	go func() {
		u.violation("the worker ended: %v", jobs.Work(ctx, 4, func(ctx context.Context, job *queue.Job[string]) error {
			u.print("ran", job.ID)
			time.Sleep(time.Second)
			if ctx.Err() != nil {
				u.violation("a job was cancelled: %v", context.Cause(ctx))
			}
			return nil
		}))
	}()
	u.repeat("Enqueue", 10*time.Second, func() error {
		id, err := jobs.Enqueue(ctx, u.name)
		if err == nil {
			u.print("enqueued", id)
		}
		return err
	})
}

// finish ends the calls, and checks the watch and the lock. The worker continues.
func (u *user) finish(ctx context.Context) {
	u.stop()
	if cluster.Poll(10*time.Second, func() bool { return u.watched.Load() >= u.written.Load() }) != nil {
		u.violation("the watch is at revision %d of %d", u.watched.Load(), u.written.Load())
	}
	if err := u.lock.Err(); err != nil {
		u.violation("the lock is lost: %v", err)
	} else if res, err := u.store.Txn(ctx, kv.Txn{If: []kv.Compare{u.lock.IsOwner()}}); err != nil || !res.Succeeded {
		u.violation("the store does not confirm the lock: %v", err)
	}
}

type users []*user

func (all users) start(ctx context.Context) error {
	for _, u := range all {
		if err := u.start(ctx); err != nil {
			return fmt.Errorf("start %s: %w", u.name, err)
		}
	}
	return nil
}

func (all users) finish(ctx context.Context) {
	var wg sync.WaitGroup
	for _, u := range all {
		wg.Go(func() { u.finish(ctx) })
	}
	wg.Wait()
}
