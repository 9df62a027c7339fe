package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// serveQueue starts a member, and returns a queue in it.
func serveQueue(t *testing.T) (*script, queue.Queue[string]) {
	s := &script{
		t:   t,
		dir: t.TempDir(),
	}
	s.endpoints = s.serve("--addr 127.0.0.1:0").addr
	db, err := client.Dial(client.Config{
		Endpoints: []string{s.endpoints},
		Insecure:  true,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return s, queue.Queue[string]{
		Store:  db,
		Prefix: "hooks/",
	}
}

func TestPauseListAndAbortJobs(t *testing.T) {
	t.Parallel()
	s, q := serveQueue(t)
	s.run(4, "queue pause hooks", "prefix in full")
	s.run(0, "queue pause hooks/", "PAUSED", "hooks/", "yes")
	s.run(0, "queue pause hooks --group b")
	s.run(0, "queue ls -o json", `"paused":true,"pausedGroups":["b"]`)
	s.run(3, "queue resume hooks --group=", "empty")
	s.run(0, "queue resume hooks", `no; groups: 1, such as ["b"]`)

	ids := map[string]string{}
	for _, value := range []string{"b1", "a1", "a2"} {
		ids[value] = addToGroup(t, q, value[:1], value)
	}
	begun := make(chan string, len(ids))
	causes := make(chan error, len(ids))
	var worker sync.WaitGroup
	t.Cleanup(worker.Wait)
	worker.Go(func() {
		q.Work(t.Context(), 2, func(ctx context.Context, job *queue.Job[string]) error {
			begun <- job.Value
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return ctx.Err()
		})
	})
	wantBegun := func(want string) {
		t.Helper()
		if got := <-begun; got != want {
			t.Fatalf("job %s has begun, want %s", got, want)
		}
	}
	wantBegun("a1")
	s.run(0, "queue jobs hooks", ids["a1"]+"\trunning\t20", ids["a2"]+"\tdelayed\t-\t-\t0 attempts", ids["b1"])
	if out := s.run(0, "queue jobs hooks/ --state running -o json", `"started":"20`, `"worker":"`); strings.Contains(out, ids["a2"]) {
		t.Errorf("the running jobs include one that waits: %s", out)
	}
	s.run(3, "queue jobs hooks/ --state asleep", "not a state")

	s.run(0, "queue abort hooks "+ids["a1"])
	if cause := <-causes; !errors.Is(cause, queue.ErrLost) {
		t.Errorf("the attempt has ended with %v, want ErrLost", cause)
	}
	wantBegun("a2")
	s.run(4, "queue abort hooks "+ids["a1"], "no job")
	s.run(0, "queue resume hooks --group b")
	wantBegun("b1")
}

func addToGroup(t *testing.T, q queue.Queue[string], group, value string) string {
	t.Helper()
	id, err := q.Enqueue(t.Context(), value, queue.Group(group))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestCopiedGroupKeepsItsOrder(t *testing.T) {
	t.Parallel()
	s, q := serveQueue(t)
	want := []string{"first", "quick", "slow"}
	first := addToGroup(t, q, "a", "first")
	rev, err := q.Store.Update(t.Context(), func(tx *kv.Tx) error { // its key comes before that of quick
		addToGroup(t, q, "other", "")
		addToGroup(t, q, "a", "quick")
		_, err := q.EnqueueIn(tx, "slow", queue.Group("a"))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "hooks.jsonl"), []byte(s.run(0, "export hooks/")), 0o600); err != nil {
		t.Fatal(err)
	}
	wantOrder := func(after string) {
		t.Helper()
		ctx, stop := context.WithCancel(t.Context())
		var got []string
		q.Work(ctx, 1, func(_ context.Context, job *queue.Job[string]) error {
			if got = append(got, job.Value); len(got) > len(want) {
				stop()
			}
			return nil
		})
		if got = slices.DeleteFunc(got, func(value string) bool { return value == "" }); !slices.Equal(got, want) {
			t.Errorf("after %s, the order is %q, want %q", after, got, want)
		}
	}
	wantOrder("Enqueue")

	s.run(0, "queue pause hooks/")
	out := s.run(0, fmt.Sprint("copy hooks/ --delete --dry-run --revision ", rev))
	if strings.Index(out, "hooks/turns/") < strings.LastIndex(out, "hooks/waiting/") {
		t.Errorf("a turn is written before its job:\n%s", out)
	}
	s.run(0, fmt.Sprint("copy hooks/ --delete --revision ", rev))
	s.run(0, "queue ls -o json", `"paused":true`)
	s.run(0, "queue resume hooks/")
	wantOrder("copy")

	s.run(0, "import hooks.jsonl")
	wantOrder("import")

	tooLong := fmt.Sprintf(`{"key": "hooks/turns/%s", "value": ""}`+"\n"+`{"key": %q, "value": ""}`, first, strings.Repeat("k", 100_000))
	if err := os.WriteFile(filepath.Join(s.dir, "bad.jsonl"), []byte(tooLong), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, code := s.try("import bad.jsonl"); code == 0 || !strings.Contains(out, "except for keys of a queue's groups") {
		t.Errorf("an import that has left out a turn exits with %d, and says %.300s", code, out)
	}
}

func TestPauseRefusesWhatIsNoQueue(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	for _, prefix := range []string{"t/42/hooks/", "t/42/mails/"} {
		_, err := queue.Queue[string]{Store: db, Prefix: prefix}.Enqueue(t.Context(), "job")
		succeeds(t, err)
	}
	setKeys(t, db, "x", "t/42/orders/1", "t/42/workers/ann", "t/42/idle/seen/1")
	lock, err := concurrency.Acquire(t.Context(), db, "t/42/idle", concurrency.LockConfig{})
	succeeds(t, err)
	defer lock.Release(t.Context())
	lease, err := db.Grant(t.Context(), time.Hour)
	succeeds(t, err)
	_, err = db.Set(t.Context(), fmt.Sprintf("services/%016x", lease), []byte("{}"), kv.WithLease(lease))
	succeeds(t, err)
	call(t, 0, "t/42/hooks/", append([]string{"queue", "ls", "t/*"}, flags...)...)
	for _, verb := range []string{"pause", "resume"} {
		changesNothing(t, db, exitNotFound, "are: none", append([]string{"queue", verb, "services/"}, flags...)...)
		changesNothing(t, db, exitNotFound, "are: t/42/hooks/, t/42/mails/", append([]string{"queue", verb, "t/42/"}, flags...)...)
		changesNothing(t, db, exitNotFound, "are: none", append([]string{"queue", verb, "t/42/orders/"}, flags...)...)
	}
	for _, prefix := range []string{"t/42/mails/", "t/42/idle/", "t/42/new/"} {
		call(t, 0, "yes", append([]string{"queue", "pause", prefix}, flags...)...)
	}
}
