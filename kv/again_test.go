package kv_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/tuple"
)

// stepping makes each scan a step. A write is two steps, because it can also fail after it has
// taken effect.
type stepping struct {
	*replkv.DB
	steps *interrupt.Steps
}

func inTwoSteps[T any](s stepping, name string, write func() (T, error)) (zero T, _ error) {
	if err := s.steps.Take(name); err != nil {
		return zero, &kv.Error{Op: name, Outcome: kv.OutcomeNotDone, Err: err}
	}
	result, err := write()
	if err := s.steps.Take("the answer to " + name); err != nil {
		return zero, &kv.Error{Op: name, Outcome: kv.OutcomeUnknown, Err: err}
	}
	return result, err
}

func (s stepping) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	return inTwoSteps(s, "Txn", func() (kv.TxnResult, error) { return s.DB.Txn(ctx, t) })
}

func (s stepping) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return inTwoSteps(s, "Update", func() (kv.Revision, error) { return s.DB.Update(ctx, fn) })
}

func (s stepping) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	return inTwoSteps(s, "DeleteRange", func() (kv.DeleteResult, error) { return s.DB.DeleteRange(ctx, r, opts...) })
}

func (s stepping) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if err := s.steps.Take("Scan"); err != nil {
		return func(yield func(kv.Item, error) bool) {
			yield(kv.Item{}, &kv.Error{Op: "Scan", Outcome: kv.OutcomeNotDone, Err: err})
		}
	}
	return s.DB.Scan(ctx, r, opts...)
}

// smallStore returns a single store whose limits divide a job into several transactions.
func smallStore(t *testing.T) *replkvtest.Cluster {
	return replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps, c.CacheBytes = 30, 4<<20 }))
}

// directory is a table of users, and its model.
type directory struct {
	t       *testing.T
	db      *replkv.DB
	records map[string]user
	indexes []kv.Index[user] // those that must exist in the end
	changes int
}

// set writes a record as a program that declares only some indexes.
func (d *directory) set(key string, u user, declared ...kv.Index[user]) {
	put(d.t, users(d.db, declared...), key, u)
	d.records[key] = u
}

// change overwrites one record and deletes another.
func (d *directory) change(declared ...kv.Index[user]) {
	d.changes++
	d.set(fmt.Sprint("u", d.changes), user{Email: fmt.Sprint("new", d.changes), Age: 100 + d.changes}, declared...)
	gone := fmt.Sprint("u", 20+d.changes)
	_, err := users(d.db, declared...).Delete(d.t.Context(), gone)
	must(d.t, err)
	delete(d.records, gone)
}

func (d *directory) model() map[string]string {
	all := map[string]string{"users": "before the range", "users0": "after the range"}
	for key, u := range d.records {
		raw, err := json.Marshal(u)
		must(d.t, err)
		all["users/"+key] = string(raw)
		for _, x := range d.indexes {
			if row := "_index/users/rows/" + x.Name + "/" + tuple.String(x.Values(u)[0]); x.Unique {
				all[row] = key
			} else {
				all[row+key] = ""
			}
		}
	}
	return all
}

func (d *directory) data() map[string]string {
	all := contents(d.t, d.db)
	delete(all, "_index/users/list")
	for _, x := range d.indexes {
		delete(all, "_index/users/state/"+x.Name)
	}
	for p, err := range users(d.db, d.indexes...).Verify(d.t.Context()) {
		all["a problem"] = fmt.Sprint(p, err)
	}
	return all
}

// shortScans makes ClearRange need several transactions for a few keys.
type shortScans struct{ kv.KV }

func (s shortScans) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.KV.Scan(ctx, r, append(opts, kv.Limit(7))...)
}

// TestRunsAgain fails each call of the jobs that work through a range.
func TestRunsAgain(t *testing.T) {
	sweep.Heavy(t)
	type indexes = []kv.Index[user]
	both := indexes{byAge, byEmail}
	build := func(ctx context.Context, s kv.KV) error { return users(s, both...).Build(ctx) }
	drop := func(ctx context.Context, s kv.KV) error { return users(s, byAge).DropIndex(ctx, byEmail.Name) }
	for _, c := range []struct {
		name            string
		from, to        indexes
		run             func(context.Context, kv.KV) error
		before, between func(*directory)
	}{
		{name: "ClearRange", before: func(d *directory) { clear(d.records) }, run: func(ctx context.Context, s kv.KV) error {
			_, err := kv.ClearRange(ctx, shortScans{s}, kv.Prefix("users/"))
			return err
		}},
		{name: "Build", to: both, run: build, between: func(d *directory) { d.change(byAge, dormant(byEmail)) }},
		{name: "Build beside a program without the index", from: indexes{byEmail}, to: both, run: build,
			between: func(d *directory) { d.change(dormant(byEmail)) }},
		{name: "Build finds a duplicate", from: indexes{byAge}, to: indexes{byAge},
			before: func(d *directory) { d.set("twin", d.records["u9"], byAge) },
			run: func(ctx context.Context, s kv.KV) error {
				err := build(ctx, s)
				if errors.As(err, new(*kv.UniqueError)) {
					return nil // Build promises that the index has been dropped
				}
				return cmp.Or(err, errors.New("the duplicate was not found"))
			}},
		{name: "Rebuild", from: both, to: both,
			before: func(d *directory) {
				d.records["u3"] = user{Email: "unindexed", Age: 77}
				put(d.t, kv.Table[user]{Store: d.db, Prefix: "users/"}, "u3", d.records["u3"])
			},
			run: func(ctx context.Context, s kv.KV) error { return users(s, both...).Rebuild(ctx) }},
		{name: "DropIndex", from: both, to: indexes{byAge}, run: drop, between: func(d *directory) { d.change(byAge, dormant(byEmail)) }},
		{name: "DropIndex and Build", from: both, to: both,
			run: func(ctx context.Context, s kv.KV) error {
				if err := drop(ctx, s); err != nil {
					return err
				}
				return build(ctx, s)
			},
			between: func(d *directory) { // Build meets what DropIndex has left
				d.change(byAge, dormant(byEmail))
				must(d.t, build(d.t.Context(), d.db))
				if got := d.data(); !maps.Equal(got, d.model()) {
					d.t.Errorf("after Build, the store has %q", got)
				}
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			interrupt.Sweep(t, 19, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				cluster := smallStore(t)
				d := &directory{t: t, db: cluster.DB(0), records: map[string]user{}, indexes: c.to}
				for key, value := range d.model() {
					_, err := d.db.Set(t.Context(), key, []byte(value))
					must(t, err)
				}
				w := users(d.db, c.from...).BulkWriter(t.Context())
				for i := range 32 {
					key := fmt.Sprint("u", i)
					d.records[key] = user{Email: strings.ToUpper(key), Age: i % 5}
					must(t, w.Set(key, d.records[key]))
				}
				if must(t, w.Flush()); c.before != nil {
					c.before(d)
				}
				return interrupt.Job{
					Run: func() error { return c.run(t.Context(), stepping{d.db, steps}) },
					Between: func() {
						if c.between != nil {
							c.between(d)
						}
					},
					Restart: func() {
						cluster.Crash(0)
						cluster.Restart(0)
						d.db = cluster.DB(0)
					},
					Data: d.data, Model: d.model,
				}
			})
		})
	}
}

// TestRunsAgainPurge purges a queue, whose jobs have two keys each.
func TestRunsAgainPurge(t *testing.T) {
	sweep.Heavy(t)
	interrupt.Sweep(t, 5, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
		cluster := smallStore(t)
		jobs := func(s concurrency.Store) queue.Queue[int] { return queue.Queue[int]{Store: s, Prefix: "jobs/"} }
		_, err := jobs(cluster.DB(0)).Enqueue(t.Context(), -1, queue.Delay(time.Hour))
		must(t, err)
		model := contents(t, cluster.DB(0))
		for i := range 12 {
			_, err := jobs(cluster.DB(0)).Enqueue(t.Context(), i)
			must(t, err)
		}
		return interrupt.Job{
			Run: func() error {
				_, err := jobs(stepping{cluster.DB(0), steps}).Purge(t.Context(), queue.Ready)
				return err
			},
			Restart: func() {
				cluster.Crash(0)
				cluster.Restart(0)
			},
			Data:  func() map[string]string { return contents(t, cluster.DB(0)) },
			Model: func() map[string]string { return model },
		}
	})
}
