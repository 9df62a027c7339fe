package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/queue"
)

func TestPauseListAndAbortJobs(t *testing.T) {
	t.Parallel()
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
	q := queue.Queue[string]{
		Store:  db,
		Prefix: "hooks/",
	}

	s.run(4, "queue pause hooks", "prefix in full")
	s.run(0, "queue pause hooks/", "no jobs or workers")
	s.run(0, "queue ls", "PAUSED", "hooks/", "yes")
	s.run(0, "queue pause hooks --group b")
	s.run(0, "queue ls -o json", `"paused":true,"pausedGroups":["b"]`)
	s.run(3, "queue resume hooks --group=", "empty")
	s.run(0, "queue resume hooks")
	s.run(0, "queue ls", "groups:1")

	ids := map[string]string{}
	for _, value := range []string{"b1", "a1", "a2"} {
		if ids[value], err = q.Enqueue(t.Context(), value, queue.Group(value[:1])); err != nil {
			t.Fatal(err)
		}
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
