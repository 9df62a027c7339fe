package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

func TestQueuesAndIndexes(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serve("--addr 127.0.0.1:0").addr
	db, err := client.Dial(client.Config{Endpoints: []string{s.endpoints}, Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	tenant, failed := kv.SubStore(db, "a/"), 0
	q := queue.Queue[string]{Store: tenant, Prefix: "mails/", MaxAttempts: 1, OnFailure: func(queue.Failure) {
		if failed++; failed == 3 {
			stop()
		}
	}}
	var id string
	for _, store := range []kv.KV{db, tenant, db} {
		users := kv.IndexedTable[string]{Store: store, Prefix: "users/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
		_, setErr := users.Set(ctx, "ann", "x y")
		if id, err = q.Enqueue(ctx, "hello"); errors.Join(setErr, err) != nil {
			t.Fatalf("error of Set = %v, of Enqueue = %v; want none", setErr, err)
		}
	}
	q.Work(ctx, 1, func(context.Context, *queue.Job[string]) error { return errors.New("no\x1b server") })

	s.run(0, "queue ls a/ -o json", `{"prefix":"a/mails/","ready":0,"delayed":0,"running":0,"dead":3}`)
	s.run(0, "queue dead a/mails/", id, `"no\x1b server"`, "hello")
	s.run(0, "queue dead a/mails", id)
	s.run(4, "queue discard a/mails --all", "queue a/mails/ has")
	for _, below := range []string{"bulk/", "urgent/", "values/eu/", "zone/"} {
		if _, err := (queue.Queue[string]{Store: db, Prefix: "b/" + below}).Enqueue(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := (queue.Queue[string]{Store: db, Prefix: "b/"}).Enqueue(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	if out := s.run(0, "queue ls b/", "b/bulk/", "b/urgent/", "b/values/eu/", "b/zone/"); strings.Count(out, "b/") != 5 {
		t.Errorf("want each of five queues once: %s", out)
	}
	s.run(3, "queue retry a/mails/", "either IDs or --all")
	s.run(0, "queue retry a/mails/ "+id, "1 dead letters")
	s.run(4, "queue discard a/mails/ "+id)
	s.run(0, "set files/dead/readme text")
	s.run(4, "queue discard files/ --all")
	s.run(0, "queue discard a/mails/ --all", "2 dead letters")
	s.run(0, "queue ls -o json", `{"prefix":"a/mails/","ready":1,"delayed":0,"running":0,"dead":0}`)

	s.run(0, "index ls users/", "users/", "word", "ready")
	s.write("users.jsonl", `{"key":"a/users/bob","value":"\"z\""}`)
	s.run(0, "import users.jsonl")
	s.run(0, "index ls a/", "a/users/", "lagging")
	s.run(0, "del --prefix a/us*")
	s.run(0, "set a/users/bob 1")
	s.run(0, "del --prefix us*")
	s.run(0, `get --quoted "a/_index/users/rows/word/\x02x\x00\x01ann"`)
	s.run(3, `get --quoted "a`, "not a complete string")
	s.run(0, "index drop a/users/ word", "dropped")
	s.run(4, "index drop a/users/ word")
	if out := s.run(0, "index ls") + s.run(0, "del a/users/bob"); strings.Contains(out, "a/users/") {
		t.Errorf("after the drop: %s", out)
	}
}
