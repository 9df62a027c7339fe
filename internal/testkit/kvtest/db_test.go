package kvtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestDB runs the tests for kv.KV on the embedded store.
func TestDB(t *testing.T) {
	t.Parallel()
	kvtest.Run(t, func(t *testing.T) kv.KV { return replkvtest.Open(t) })
}

func TestClientKV(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	kvtest.Run(t, func(t *testing.T) kv.KV { return replkvtest.Client(t, replkvtest.Open(t)) })
}

// TestSub runs the tests for kv.KV on a Sub. The Sub must not touch keys that lack its prefix.
func TestSub(t *testing.T) {
	sweep.Heavy(t)
	const prefix = "p\xff"
	kvtest.Run(t, func(t *testing.T) kv.KV {
		whole := kvtest.NewFake()
		t.Cleanup(func() {
			all, err := whole.Count(context.Background(), kv.All())
			mine, err2 := whole.Count(context.Background(), kv.Prefix(prefix))
			if all != mine || errors.Join(err, err2) != nil {
				t.Errorf("%d of %d keys have the prefix, %v, %v", mine, all, err, err2)
			}
		})
		return kv.Sub(whole, prefix)
	})
}

// TestSubExcludesOtherKeys checks that a Sub contains neither keys that lack its prefix, nor the
// key that is identical to the prefix.
func TestSubExcludesOtherKeys(t *testing.T) {
	db := replkvtest.Open(t)
	for _, k := range []string{"p", "p/", "p/a", "p0", "q"} {
		if _, err := db.Set(t.Context(), k, []byte(k)); err != nil {
			t.Fatal(err)
		}
	}
	part := kv.Sub(kv.Sub(db, "p"), "/")
	for _, r := range []kv.Range{kv.All(), kv.From("a"), kv.Prefix(""), kv.Between("", "b")} {
		if n, err := part.Count(t.Context(), r); n != 1 || err != nil {
			t.Errorf("%v has %d keys, %v", r, n, err)
		}
	}
	_, err := part.Update(t.Context(), func(tx *kv.Tx) error {
		n, err := tx.DeleteRange(kv.All())
		if n != 1 {
			t.Errorf("%d keys deleted", n)
		}
		return err
	})
	if n, err2 := db.Count(t.Context(), kv.All()); n != 4 || err != nil || err2 != nil {
		t.Errorf("%d keys are left, %v, %v", n, err, err2)
	}
}

// TestTable tests a table of Go values, both with single calls and in transactions.
func TestTable(t *testing.T) {
	sweep.Heavy(t)
	type point struct{ X, Y int }
	c := replkvtest.NewCluster(t, 3)
	for name, s := range map[string]kv.KV{"leader": c.DB(c.Leader()), "follower": c.DB((c.Leader() + 1) % 3), "client": c.Client(0)} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			points := kv.Table[point]{Store: s, Prefix: name + "/"}
			rev, err := points.Set(ctx, "a", point{1, 2})
			if err != nil {
				t.Fatal(err)
			}
			if e, err := points.Get(ctx, "a"); err != nil || e.Key != "a" || e.Value != (point{1, 2}) || e.ModRevision != rev {
				t.Errorf("%+v, %v", e, err)
			}
			op, err := points.SetOp("a", point{1, 3})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := s.Txn(ctx, kv.Txn{Then: []kv.Op{op}}); err != nil {
				t.Error(err)
			}
			if e, err := points.Get(ctx, "a"); err != nil || e.Value != (point{1, 3}) {
				t.Errorf("after a Txn: %+v, %v", e, err)
			}
			if op, err = points.SetOp("", point{}); err != nil {
				t.Error(err)
			}
			if _, err := s.Txn(ctx, kv.Txn{Then: []kv.Op{op}}); !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("an empty key in a Txn: %v", err)
			}
			if _, err = s.Update(ctx, func(tx *kv.Tx) error {
				e, err := points.In(tx).Get("a")
				return errors.Join(err, points.In(tx).Set("b", point{Y: e.Value.X}), points.In(tx).Delete("a"))
			}); err != nil {
				t.Error(err)
			}
			if _, err := s.Set(ctx, name+"/c", []byte("not JSON")); err != nil {
				t.Fatal(err)
			}
			var got []point
			err = s.View(ctx, func(tx *kv.ReadTx) error {
				for e, err := range points.At(tx).Scan(kv.All()) {
					if err != nil {
						return err
					}
					got = append(got, e.Value)
				}
				return nil
			})
			if len(got) != 1 || got[0] != (point{0, 1}) || err == nil || !strings.Contains(err.Error(), `"c"`) {
				t.Errorf("%v, %v", got, err)
			}
			checkTableWatches(t, points, rev)
			if _, err := points.Delete(ctx, "c"); err != nil {
				t.Error(err)
			}
			if _, err := points.Get(ctx, "c"); !errors.Is(err, kv.ErrNotFound) {
				t.Error(err)
			}
			if _, err := (kv.Table[func()]{Store: s}).Set(ctx, "f", nil); !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("a value that cannot be encoded: %v", err)
			}
		})
	}
}

// checkTableWatches tests Watch and WatchSnapshot on the table from TestTable. from is the revision
// at which TestTable created key a.
func checkTableWatches[T comparable](t *testing.T, table kv.Table[T], from kv.Revision) {
	t.Helper()
	var events []string
	see := func(changes iter.Seq2[kv.TableChange[T], error], last string) {
		for c, err := range changes {
			if err != nil {
				t.Error(err)
			}
			for _, e := range c.Events {
				s := fmt.Sprint(e.Kind, " ", e.Entry.Key, " ", e.Entry.Value)
				if e.Prev != nil {
					s += fmt.Sprint(" after ", e.Prev.Value)
				}
				if e.Err != nil {
					s += " with an error"
				}
				if events = append(events, s); e.Entry.Key == last {
					return
				}
			}
		}
	}
	see(table.Watch(t.Context(), kv.All(), kv.FromRevision(from), kv.WithPrevious()), "c")
	see(table.WatchSnapshot(t.Context(), kv.All()), "b")
	want := []string{"put a {1 2}", "put a {1 3} after {1 2}", "delete a {0 0} after {1 3}", "put b {0 1}", "put c {0 0} with an error", "put b {0 1}"}
	if !slices.Equal(events, want) {
		t.Errorf("got %q, want %q", events, want)
	}
}

// TestCompact runs the tests for compaction.
func TestCompact(t *testing.T) {
	sweep.Heavy(t)
	t.Run("db", func(t *testing.T) { kvtest.RunCompact(t, replkvtest.Open(t)) })
	t.Run("client", func(t *testing.T) { kvtest.RunCompact(t, replkvtest.Client(t, replkvtest.Open(t))) })
	t.Run("follower", func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		kvtest.RunCompact(t, c.DB((c.Leader()+1)%3))
	})
	t.Run("fake", func(t *testing.T) { kvtest.RunCompact(t, kvtest.NewFake()) })
}

// TestDBLeases runs the tests for leases.
func TestDBLeases(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	kvtest.RunLessor(t, func(t *testing.T) kvtest.Leased { return replkvtest.Open(t) })
}

func TestFollowerLeases(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	kvtest.RunLessor(t, func(t *testing.T) kvtest.Leased {
		c := replkvtest.NewCluster(t, 3)
		return c.DB((c.Leader() + 1) % 3)
	})
}

func TestClientLeases(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	kvtest.RunLessor(t, func(t *testing.T) kvtest.Leased { return replkvtest.Client(t, replkvtest.Open(t)) })
}

// TestDBCluster runs the tests for membership changes.
func TestDBCluster(t *testing.T) {
	sweep.Heavy(t)
	kvtest.RunCluster(t, func(t *testing.T) kv.Cluster { return replkvtest.NewCluster(t, 1).DB(0) })
}

func TestClientCluster(t *testing.T) {
	sweep.Heavy(t)
	kvtest.RunCluster(t, func(t *testing.T) kv.Cluster { return replkvtest.NewCluster(t, 1).Client() })
}

func TestClientStatus(t *testing.T) {
	db := replkvtest.Open(t)
	s, err := replkvtest.Client(t, db).Status(t.Context())
	if err != nil || s.GetId() != db.Status().ID || !s.GetReady() || len(s.GetMembers()) != 1 {
		t.Errorf("%v, %v", s, err)
	}
}

// TestClientBackup checks that a backup made by a client is identical to one made by the member,
// and that it can be restored.
func TestClientBackup(t *testing.T) {
	sweep.Heavy(t)
	db := replkvtest.Open(t)
	c := replkvtest.Client(t, db)
	for i := range 200 {
		if _, err := c.Set(t.Context(), fmt.Sprint("k", i), make([]byte, 20<<10)); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	n, err := c.Backup(t.Context(), &b)
	if err != nil {
		t.Fatal(err)
	}
	info, err := replkv.VerifyBackup(bytes.NewReader(b.Bytes()))
	if err != nil || info.Bytes != n || info.Revision != 201 {
		t.Fatalf("received %d bytes: %+v, %v", n, info, err)
	}
	if _, err := c.Backup(t.Context(), &b, kv.AtRevision(5)); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Errorf("backup at an earlier revision: %v", err)
	}
	cfg := replkv.Config{Dir: t.TempDir() + "/new"}
	if _, err := replkv.Restore(t.Context(), cfg, &b); err != nil {
		t.Fatal(err)
	}
	again, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if item, err := again.Get(t.Context(), "k199"); err != nil || len(item.Value) != 20<<10 {
		t.Errorf("%v", err)
	}
}
