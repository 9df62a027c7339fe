package kv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// onBothWithDB is like onBoth, and also passes the member.
func onBothWithDB(t *testing.T, test func(*testing.T, *replkv.DB, kv.KV)) {
	for _, mode := range []string{"DB", "client"} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				var s kv.KV = db
				if mode == "client" {
					s = replkvtest.Client(t, db)
				}
				test(t, db, s)
			})
		})
	}
}

// wantLeases also checks that no temporary key is left.
func wantLeases(t *testing.T, db *replkv.DB, want int) {
	t.Helper()
	if leases, err := db.Leases(t.Context()); len(leases) != want || err != nil {
		t.Errorf("the store has %d leases, want %d: %v", len(leases), want, err)
	}
	for key := range contents(t, db) {
		if strings.Contains(key, "/leases/") {
			t.Errorf("the temporary key %q is left", key)
		}
	}
}

func TestWritesOfIndexedTTL(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		ctx := t.Context()
		table := users(s, byEmail)
		ttl := kv.TTL(time.Minute)
		last := put(t, table, "permanent", user{Email: "p@"})
		took := func(want kv.Revision, call string, err error) {
			t.Helper()
			now := db.Status().Revision
			if now-last != want || err != nil {
				t.Errorf("%s took %d writes and returned %v, want %d and nil", call, now-last, err, want)
			}
			last = now
		}
		inUpdate := func(key, email string, opts ...kv.SetOption) error {
			return errOnly(s.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set(key, user{Email: email}, opts...) }))
		}
		took(2, "Set", errOnly(table.Set(ctx, "ann", user{Email: "a@"}, ttl)))
		took(2, "Update", inUpdate("bob", "b@", ttl))
		took(2, "KeepLease of a new record", inUpdate("cat", "c@", ttl, kv.KeepLease()))
		took(1, "KeepLease of an old record", inUpdate("cat", "d@", kv.TTL(time.Hour), kv.KeepLease()))
		wantDuplicate(t, inUpdate("dan", "a@", ttl), kv.UniqueError{Index: "email", Value: "a@", Key: "dan", Holder: "ann"})
		took(0, "a duplicate", nil)
		refused[kv.Revision](t, kv.ErrConflict)(table.Set(ctx, "ann", user{}, ttl, kv.IfAbsent()))
		wantLeases(t, db, 3)
		wantKeys(t, table.Find(ctx, "email", kv.All()), "ann bob cat permanent")

		time.Sleep(2 * time.Minute)
		wantLeases(t, db, 0)
		if left := contents(t, db); len(left) != 3 {
			t.Errorf("want the list, and a record with its row, got %q", left)
		}
	})
}

// TestRunsShareLeases has an Update that reads its own temporary keys, and chooses other records in each run.
func TestRunsShareLeases(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		table := users(s, byAge)
		ttls := []time.Duration{time.Hour, time.Minute, time.Minute, 2 * time.Hour}
		runs := 0
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			if runs++; runs > 2 {
				return errors.New("the Update conflicts with itself")
			}
			err := errOnly(tx.Count(kv.All()))
			for i, ttl := range ttls {
				err = errors.Join(err, table.In(tx).Set(fmt.Sprint(runs, "/", i), user{}, kv.TTL(ttl)))
			}
			if runs == 1 {
				ttls = []time.Duration{time.Minute, time.Hour, time.Minute}
			}
			return err
		})))
		wantLeases(t, db, len(ttls))
		for i, ttl := range ttls {
			e, err := table.Get(t.Context(), fmt.Sprint("2/", i))
			must(t, err)
			if info, err := db.TimeToLive(t.Context(), e.Lease); info.TTL != ttl || err != nil {
				t.Errorf("record %d has the TTL %v, want %v: %v", i, info.TTL, ttl, err)
			}
		}
	})
}

func TestRunsShareLeaseForDeadline(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		end := time.Now().Add(time.Hour)
		runs := 0
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			if runs++; runs > 2 {
				return errors.New("the Update conflicts with itself")
			}
			time.Sleep(time.Millisecond)
			return errors.Join(errOnly(tx.Count(kv.All())), users(s, byAge).In(tx).Set("ann", user{}, kv.TTL(time.Until(end))))
		})))
		wantLeases(t, db, 1)
	})
}

func TestRunReplacesLeaseThatHasEnded(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		first := true
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			err := errors.Join(errOnly(tx.GetMany("other")), users(s, byAge).In(tx).Set("ann", user{}, kv.TTL(2*time.Second)))
			if first {
				first = false
				time.Sleep(4 * time.Second)
				must(t, errOnly(s.Set(t.Context(), "other", nil)))
			}
			return err
		})))
		wantLeases(t, db, 1)
	})
}

func TestUpdateWithEndedLeaseOfCallerEnds(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		runs := 0
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			if runs++; runs > 4 {
				return errors.New("the Update goes on for ever")
			}
			return errors.Join(errOnly(tx.Count(kv.All())), users(s, byAge).In(tx).Set("ann", user{}, kv.TTL(time.Hour)), tx.Set("k", nil, kv.WithLease(7)))
		})
		if !errors.Is(err, kv.ErrLeaseNotFound) {
			t.Errorf("Update = %v, want ErrLeaseNotFound", err)
		}
		wantLeases(t, db, 0)
	})
}

func TestLaterRunGetsItsShorterTTL(t *testing.T) {
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		first := true
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			ttl := 5 * time.Second
			if first {
				first = false
				ttl = 12 * time.Second
				time.Sleep(8 * time.Second)
			}
			return errors.Join(errOnly(tx.Count(kv.All())), users(s, byAge).In(tx).Set("ann", user{}, kv.TTL(ttl)))
		})))
		time.Sleep(7 * time.Second)
		wantLeases(t, db, 0)
	})
}

func TestUpdateReleasesLeasesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		leader := c.Leader()
		var failed time.Time
		_, err := c.DB(leader).Update(t.Context(), func(tx *kv.Tx) error {
			for i := range 5 {
				must(t, users(nil, byAge).In(tx).Set(fmt.Sprint(i), user{}, kv.TTL(time.Hour)))
			}
			c.Partition([]int{leader}, []int{(leader + 1) % 3, (leader + 2) % 3})
			failed = time.Now()
			return errors.New("the function fails")
		})
		if took := time.Since(failed); err == nil || took > time.Second {
			t.Errorf("Update has returned %v after %v, want the error within a second", err, took)
		}
		c.Heal()
		time.Sleep(time.Minute)
		wantLeases(t, c.DB(leader), 0)
	})
}

func TestUpdateReleasesUnusedLeases(t *testing.T) {
	failure := errors.New("the function fails")
	for name, c := range map[string]struct {
		then func(tx *kv.Tx, cancel context.CancelFunc) error
		want error
	}{
		"an error":         {func(*kv.Tx, context.CancelFunc) error { return failure }, failure},
		"a panic":          {func(*kv.Tx, context.CancelFunc) error { panic(failure) }, failure},
		"a cancellation":   {func(_ *kv.Tx, cancel context.CancelFunc) error { cancel(); return nil }, context.Canceled},
		"a refused commit": {func(tx *kv.Tx, _ context.CancelFunc) error { return tx.Set("k", nil, kv.WithLease(7)) }, kv.ErrLeaseNotFound},
		"a later deletion": {func(tx *kv.Tx, _ context.CancelFunc) error { return users(nil, byAge).In(tx).Delete("ann") }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
				must(t, users(s, byAge).Build(t.Context()))
				before := contents(t, db)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				update := func() (err error) {
					defer func() {
						if p := recover(); p != nil {
							err = p.(error)
						}
					}()
					return errOnly(s.Update(ctx, func(tx *kv.Tx) error {
						must(t, users(s, byAge).In(tx).Set("ann", user{}, kv.TTL(time.Hour)))
						return c.then(tx, cancel)
					}))
				}
				if err := update(); !errors.Is(err, c.want) {
					t.Errorf("Update = %v, want %v", err, c.want)
				}
				wantLeases(t, db, 0)
				if after := contents(t, db); !maps.Equal(before, after) {
					t.Errorf("the store has %q, want %q", after, before)
				}
			})
		})
	}
}

// latest is a Snapshot for a store that has no other writer.
type latest struct {
	kv.Snapshot // no Scan is needed
	db          *replkv.DB
	rev         kv.Revision
}

func (s latest) Revision() kv.Revision { return s.rev }

func (s latest) Get(ctx context.Context, key string) (kv.Item, error) { return s.db.Get(ctx, key) }

// ownUpdate is a store whose Updates commit through a function.
type ownUpdate struct {
	kv.KV
	db     *replkv.DB
	commit func(context.Context, kv.Txn) (kv.TxnResult, error)
}

func (s ownUpdate) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	store := kvimpl.Store{
		Owner: s.db,
		Txn:   s.commit,
		Begin: func(context.Context, kv.Revision) (kv.Snapshot, func(), error) {
			return latest{db: s.db, rev: s.db.Status().Revision}, func() {}, nil
		},
	}
	return kvimpl.Update(ctx, store, new(kvimpl.Turns), kv.TxLimits{}, fn, func() {})
}

func TestIndexedTTLWithUnknownOutcome(t *testing.T) {
	for name, set := range map[string]func(context.Context, kv.IndexedTable[user]) (kv.Revision, error){
		"Set": func(ctx context.Context, table kv.IndexedTable[user]) (kv.Revision, error) {
			return table.Set(ctx, "ann", user{}, kv.TTL(time.Hour))
		},
		"Update": func(ctx context.Context, table kv.IndexedTable[user]) (kv.Revision, error) {
			return table.Store.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set("ann", user{}, kv.TTL(time.Hour)) })
		},
	} {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " late=", late), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx := t.Context()
					db := replkvtest.Open(t)
					must(t, users(db, byAge).Build(ctx))
					var sent kv.Txn
					s := ownUpdate{db, db, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
						sent = txn
						if !late {
							must(t, errOnly(db.Txn(ctx, txn)))
						}
						return kv.TxnResult{}, &kv.Error{Outcome: kv.OutcomeUnknown, Err: kv.ErrNoLeader}
					}}
					if _, err := set(ctx, users(s, byAge)); !errors.Is(err, kv.ErrOutcomeUnknown) {
						t.Fatalf("got %v, want an unknown outcome", err)
					}
					if late {
						refused[kv.TxnResult](t, kv.ErrLeaseNotFound)(db.Txn(ctx, sent))
						wantLeases(t, db, 0)
						return
					}
					wantLeases(t, db, 1)
					wantKeys(t, users(db, byAge).Find(ctx, "age", kv.All()), "ann")
				})
			})
		}
	}
}

// foreign is a store of another author, whose Update knows nothing of temporary keys.
type foreign struct {
	kv.KV
	db *replkv.DB
}

func (s foreign) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	tx := kv.NewTx(ctx, latest{db: s.db, rev: s.db.Status().Revision}, kv.TxLimits{})
	if err := fn(tx); err != nil {
		return 0, err
	}
	res, err := s.Txn(ctx, tx.Txn())
	return res.Revision, err
}

func TestIndexedTTLInAForeignStore(t *testing.T) {
	db := replkvtest.Open(t)
	must(t, users(db, byAge).Build(t.Context()))
	table := users(foreign{db, db}, byAge)
	put(t, table, "ann", user{}, kv.TTL(time.Hour))
	refused[kv.Revision](t, kv.ErrInvalidArgument)(table.Store.Update(t.Context(), func(tx *kv.Tx) error {
		return table.In(tx).Set("bob", user{}, kv.TTL(time.Hour))
	}))
	wantLeases(t, db, 1)
}

// TestIndexedTTLStaysInItsSub uses a client that may touch only the keys of one tenant.
func TestIndexedTTLStaysInItsSub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		c := clientWithRights(t, db, func(_ context.Context, a kv.Access) error {
			for _, r := range a.Ranges {
				if !kv.Prefix("tenant/").Covers(r) {
					return fmt.Errorf("%v belongs to another tenant", r)
				}
			}
			return nil
		})
		tenant := kv.Sub(c, "tenant/")
		ttl := kv.TTL(time.Hour)
		must(t, errOnly(c.Update(t.Context(), func(tx *kv.Tx) error {
			return errors.Join(
				users(tenant, byAge).In(tx).Set("ann", user{}, ttl),
				users(c, byAge).In(tx.Sub("tenant/")).Set("bob", user{}, ttl),
				users(nil, byAge).In(tx.Sub("tenant/")).Set("cat", user{}, ttl),
			)
		})))
		must(t, errOnly(tenant.Update(t.Context(), func(tx *kv.Tx) error { return users(tenant, byAge).In(tx).Set("dan", user{}, ttl) })))
		wantLeases(t, db, 4)
		wantKeys(t, users(tenant, byAge).Find(t.Context(), "age", kv.All()), "ann bob cat dan")
	})
}

// TestTTLTakesNoStepOfASet stores a record that fills a transaction.
func TestTTLTakesNoStepOfASet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := smallStore(t).DB(0) // allows 30 steps
		must(t, users(db, byTag).Build(t.Context()))
		var u user
		for i := range 27 { // besides these rows, Set reads the list, and reads and writes the record
			u.Tags = append(u.Tags, fmt.Sprint(i))
		}
		put(t, users(db, byTag), "ann", u, kv.TTL(time.Hour))
		put(t, users(replkvtest.Client(t, db), byTag), "bob", u, kv.TTL(time.Hour))
		u.Tags = append(u.Tags, "too many")
		refused[kv.Revision](t, kv.ErrTooLarge)(users(db, byTag).Set(t.Context(), "cat", u, kv.TTL(time.Hour)))
		wantLeases(t, db, 2)
	})
}
