//go:build full

package recipes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/replkvtest"
)

// The tests in this file check what docs/recipes.md says about each recipe.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// onAll calls fn n times at once, on all members in turn, and waits.
func onAll(c *replkvtest.Cluster, n int, fn func(i int, db *replkv.DB)) {
	var wg sync.WaitGroup
	for i := range n {
		db := c.DB(i % c.Len())
		wg.Go(func() { fn(i, db) })
	}
	wg.Wait()
}

func TestSessionClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		id, err := Login(ctx, db, "ann")
		must(t, err)
		before := db.Status().Revision
		for range 20 {
			time.Sleep(time.Second)
			_, err := Visit(ctx, db, id)
			must(t, err)
		}
		if n := db.Status().Revision - before; n > 0 {
			t.Errorf("20 visits have written %d times", n)
		}
		must(t, Logout(ctx, db, id))
		for _, cookie := range []string{id, "", "forged", strings.Repeat("x", 100_000)} {
			if _, err := Visit(ctx, db, cookie); !errors.Is(err, ErrLoggedOut) {
				t.Errorf("cookie %.30q: %v", cookie, err)
			}
		}
	})
}

func TestSessionEndsDuringDowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := replkv.Config{Dir: t.TempDir()}
		db, err := replkv.Open(cfg)
		must(t, err)
		id, err := Login(t.Context(), db, "ann")
		must(t, errors.Join(err, db.Close()))
		time.Sleep(48 * time.Hour)
		db, err = replkv.Open(cfg)
		must(t, err)
		defer db.Close()
		if _, err := Visit(t.Context(), db, id); !errors.Is(err, ErrLoggedOut) {
			t.Errorf("after a weekend: %v", err)
		}
	})
}

// TestShipClaims has an order that always fails, and one that is placed again after it was shipped.
func TestShipClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			Ship(ctx, db, func(_ context.Context, id, order string) (string, error) {
				if order == "bad" {
					return "", errors.New("no such address")
				}
				return id, nil
			})
		})
		for _, order := range []string{"bad", "1", "1", "2"} {
			must(t, Order(ctx, db, order, "a book"))
			time.Sleep(2 * time.Second)
		}
		for _, order := range []string{"1", "2"} {
			if item, err := db.Get(ctx, "parcels/"+order); item.Version != 1 {
				t.Errorf("order %s was shipped %d times, %v", order, item.Version, err)
			}
		}
		stop()
		wg.Wait()
	})
}

// TestSettingsClaims checks that use never sees a part of the settings or of a transaction, and
// that a damaged copy does not keep the process from getting its settings.
func TestSettingsClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, file := replkvtest.Open(t), filepath.Join(t.TempDir(), "settings")
		must(t, os.WriteFile(file, []byte(`{"config/0": "cut o`), 0o600))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		want := map[string]string{}
		write := func(value string) {
			var txn replkv.Txn
			for i := range 1500 { // more than one Change of the first listing
				want[fmt.Sprint(i)] = value
				txn.Then = append(txn.Then, replkv.SetOp(fmt.Sprint("config/", i), []byte(`"`+value+`"`)))
			}
			_, err := db.Txn(ctx, txn)
			must(t, err)
		}
		write("first")
		calls := 0
		err := Follow(ctx, db, file, func(settings map[string]string) {
			if !maps.Equal(settings, want) {
				t.Errorf("call %d has %d settings, or wrong values", calls, len(settings))
			}
			calls++
			if calls == 1 {
				write("second")
			} else {
				stop()
			}
		})
		if saved, lerr := load(file); !errors.Is(err, context.Canceled) || !maps.Equal(saved, want) {
			t.Errorf("%v; %d settings are saved, %v", err, len(saved), lerr)
		}
	})
}

// TestOnceClaims starts a task on all members. The first one to run it dies, the second one
// completes it, and the third one skips it.
func TestOnceClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, due := replkvtest.NewCluster(t, 3), time.Now()
		var runs, completed atomic.Int64
		onAll(c, 3, func(i int, db *replkv.DB) {
			s, err := concurrency.NewSession(t.Context(), db, 3*time.Second)
			if err != nil {
				t.Error(err)
				return
			}
			defer s.Close(t.Context())
			err = Once(t.Context(), db, s, "report", due.In(time.FixedZone("", 3600*i)), func(ctx context.Context) error {
				if runs.Add(1) == 1 {
					c.Crash(i)
					<-ctx.Done()
					return ctx.Err()
				}
				return nil
			})
			if err == nil {
				completed.Add(1)
			}
		})
		if runs.Load() != 2 || completed.Load() != 2 {
			t.Errorf("%d runs, and %d calls without an error", runs.Load(), completed.Load())
		}
	})
}

// TestOnceLater calls Once again for a time whose marker has expired.
func TestOnceLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		s, err := concurrency.NewSession(ctx, db, 0)
		must(t, err)
		defer s.Close(ctx)
		err = Once(ctx, db, s, "weekly", time.Now().Add(-25*time.Hour), func(context.Context) error {
			t.Error("the task runs, although it may have run a day ago")
			return nil
		})
		if !errors.Is(err, ErrTooOld) {
			t.Error(err)
		}
	})
}

func TestRateClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		var allowed atomic.Int64
		for range 2 { // windows
			for range 3 { // the refused requests must not extend the window
				onAll(c, 12, func(_ int, db *replkv.DB) {
					if ok, err := Allow(t.Context(), db, "ann", 5, 3*time.Second); err != nil {
						t.Error(err)
					} else if ok {
						allowed.Add(1)
					}
				})
				time.Sleep(1400 * time.Millisecond)
			}
		}
		if allowed.Load() != 10 {
			t.Errorf("%d requests were allowed in two windows", allowed.Load())
		}
	})
}

func TestTransferClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 3), t.Context()
		_, err := c.DB(0).Set(ctx, "accounts/ann", []byte("100"))
		must(t, err)
		var made atomic.Int64
		onAll(c, 30, func(i int, db *replkv.DB) {
			if err := Transfer(ctx, db, "ann", "bob", 7); err == nil {
				made.Add(1)
			} else if !errors.Is(err, ErrFunds) {
				t.Error(err)
			}
		})
		must(t, Transfer(ctx, c.DB(0), "bob", "bob", 5))
		for _, amount := range []int{-5, math.MinInt} {
			if Transfer(ctx, c.DB(0), "ann", "bob", amount) == nil {
				t.Errorf("ann has sent %d", amount)
			}
		}
		got, err := c.DB(0).GetMany(ctx, "accounts/ann", "accounts/bob")
		if ann, bob := string(got["accounts/ann"].Value), string(got["accounts/bob"].Value); ann != "2" || bob != "98" || made.Load() != 14 {
			t.Errorf("ann has %s and bob has %s after %d transfers, %v", ann, bob, made.Load(), err)
		}
	})
}

func TestRequestClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		ctx := t.Context()
		request := NewRequest()
		failure := errors.New("failure")
		if _, err := DoOnce(ctx, c.DB(0), request, func(tx *replkv.Tx) (string, error) { return "", errors.Join(add(tx, "n", 1), failure) }); !errors.Is(err, failure) {
			t.Error(err)
		}
		answers := make([]string, 9)
		onAll(c, len(answers), func(i int, db *replkv.DB) {
			var err error
			if answers[i], err = DoOnce(ctx, db, request, func(tx *replkv.Tx) (string, error) { return fmt.Sprint(i), add(tx, "n", 1) }); err != nil {
				t.Error(err)
			}
		})
		if n, err := c.DB(0).Get(ctx, "n"); string(n.Value) != "1" || strings.Repeat(answers[0], 9) != strings.Join(answers, "") {
			t.Errorf("done %s times, with the answers %q, %v", n.Value, answers, err)
		}
		// ForgetRequests would never delete the answers to these.
		for _, request := range []string{"mine", "9999-01-01T00/x"} {
			if _, err := DoOnce(ctx, c.DB(0), request, func(*replkv.Tx) (string, error) { return "", nil }); err == nil {
				t.Errorf("request %q is accepted", request)
			}
		}
	})
}
