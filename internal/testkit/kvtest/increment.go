package kvtest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func mustUpdate(t *testing.T, s kv.KV, fn func(*kv.Tx) error) {
	t.Helper()
	if _, err := s.Update(t.Context(), fn); err != nil {
		t.Fatal(err)
	}
}

// wantValue checks the value of a key. "" stands for a key that does not exist.
func wantValue(t *testing.T, s kv.KV, key, value string) kv.Item {
	t.Helper()
	item, err := s.Get(t.Context(), key)
	if string(item.Value) != value || (value == "") != errors.Is(err, kv.ErrNotFound) {
		t.Errorf("Get %q: %q, %v; want %q", key, item.Value, err, value)
	}
	return item
}

// increments changes each key while the function runs, which none of these calls may notice.
func increments(t *testing.T, s kv.KV) {
	s = kv.Sub(s, "sub/")
	sums := map[string]string{
		"twice":        "108",
		"then set":     "1",
		"then deleted": "",
		"after set":    "3",
		"after delete": "2",
	}
	runs := 0
	mustUpdate(t, s, func(tx *kv.Tx) error {
		runs++
		for key := range sums {
			set(t, s, key, "100")
		}
		if runs > 1 {
			return errors.New("the Update has conflicted")
		}
		return errors.Join(
			tx.Increment("new", -7),
			tx.Increment("twice", 5),
			tx.Sub("tw").Increment("ice", 3),
			tx.Increment("then set", 5),
			tx.Set("then set", []byte("1")),
			tx.Increment("then deleted", 5),
			tx.Delete("then deleted"),
			tx.Set("after set", []byte("1")),
			tx.Increment("after set", 2),
			tx.Delete("after delete"),
			tx.Increment("after delete", 2),
		)
	})
	for key, sum := range sums {
		wantValue(t, s, key, sum)
	}
	wantValue(t, s, "new", "-7")

	set(t, s, "low", fmt.Sprint(int64(math.MinInt64)))
	mustUpdate(t, s, func(tx *kv.Tx) error { // only the deltas overflow
		return errors.Join(tx.Increment("low", math.MaxInt64), tx.Increment("low", 2))
	})
	wantValue(t, s, "low", "1")
}

// counterReads has the ways in which a Tx reads the key "n". Each returns the value that it has seen.
var counterReads = map[string]func(*kv.Tx) (string, error){
	"Get": func(tx *kv.Tx) (string, error) {
		item, err := tx.Get("n")
		return string(item.Value), err
	},
	"GetMany": func(tx *kv.Tx) (string, error) {
		items, err := tx.ReadTx.GetMany("m", "n", "o")
		return string(items["n"].Value), err
	},
	"Scan": func(tx *kv.Tx) (string, error) {
		for item, err := range tx.Scan(kv.All(), kv.Reverse(), kv.Limit(1)) {
			return string(item.Value), err
		}
		return "", nil
	},
	"Add": func(tx *kv.Tx) (string, error) {
		sum, err := tx.Add("n", 0)
		return fmt.Sprint(sum), err
	},
	"ReturnPrevTo": func(tx *kv.Tx) (string, error) {
		var prev kv.Item
		if err := tx.Set("n", nil, kv.ReturnPrevTo(&prev)); err != nil {
			return "", err
		}
		return string(prev.Value), tx.Set("n", prev.Value)
	},
	"Table": func(tx *kv.Tx) (string, error) {
		e, err := kv.Table[int]{}.In(tx).Get("n")
		return fmt.Sprint(e.Value), err
	},
}

func incrementThenRead(t *testing.T, s kv.KV) {
	for name, read := range counterReads {
		s := kv.Sub(s, name+"/")
		var seen []string
		mustUpdate(t, s, func(tx *kv.Tx) error {
			before := tx.Increment("n", 5)
			value, err := read(tx)
			seen = append(seen, value)
			if len(seen) == 1 {
				set(t, s, "n", "10")
			}
			return errors.Join(before, err, tx.Increment("n", 1))
		})
		if !slices.Equal(seen, []string{"5", "15"}) {
			t.Errorf("the runs with %s have seen %q, want 5 and 15", name, seen)
		}
		wantValue(t, s, "n", "16")

		set(t, s, "n", "text")
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			before := tx.Increment("n", 5)
			_, err := read(tx)
			want(t, err, kv.ErrNotInteger)
			return before // the commit must fail although the function ignores that error
		})
		want(t, err, kv.ErrNotInteger)
	}
}

// incrementInLoop checks that a scan sees the increments from before its start, and only those.
func incrementInLoop(t *testing.T, s kv.KV) {
	set(t, s, "a", "10")
	set(t, s, "c", "30")
	set(t, s, "gone", "1")
	var seen []string
	mustUpdate(t, s, func(tx *kv.Tx) error {
		seen = nil
		if err := errors.Join(tx.Increment("b", 2), tx.Increment("c", 3), tx.Increment("gone", 1), tx.Increment("gone too", 1)); err != nil {
			return err
		}
		count, countErr := tx.Count(kv.All())
		deleted, err := tx.DeleteRange(kv.Prefix("gone"))
		if count != 5 || deleted != 2 {
			t.Errorf("Count = %d and DeleteRange = %d, want 5 and 2", count, deleted)
		}
		for item, scanErr := range tx.Scan(kv.All()) {
			seen = append(seen, string(item.Value))
			err = errors.Join(err, scanErr, tx.Increment("c", 100))
		}
		return errors.Join(err, countErr)
	})
	if !slices.Equal(seen, []string{"10", "2", "33"}) {
		t.Errorf("the scan has seen %q, want 10, 2 and 33", seen)
	}
	wantValue(t, s, "c", "333")
	wantKeys(t, s, kv.All(), nil, "a", "b", "c")
}

func incrementRefused(t *testing.T, s kv.KV) {
	set(t, s, "text", "+1")
	before := set(t, s, "most", fmt.Sprint(int64(math.MaxInt64)))
	refused := func(sentinel error, key string, opts ...kv.SetOption) {
		t.Helper()
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			if err := tx.Set("other", nil); err != nil {
				return err
			}
			return tx.Increment(key, 1, opts...)
		})
		want(t, err, sentinel)
	}
	refused(kv.ErrNotInteger, "text")
	refused(kv.ErrNotInteger, "other")
	refused(kv.ErrOverflow, "most")
	refused(kv.ErrInvalidArgument, "")
	for _, opt := range []kv.SetOption{kv.IfAbsent(), kv.ReturnPrevTo(new(kv.Item)), kv.TTL(time.Millisecond), kv.WithLease(-1)} {
		refused(kv.ErrInvalidArgument, "new", opt)
	}
	if after, err := s.Revision(t.Context()); after != before || err != nil {
		t.Errorf("the revision is %d after %d: %v", after, before, err)
	}
}

func incrementConcurrently(t *testing.T, s kv.KV) {
	const callers = 32
	var runs atomic.Int64
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
				runs.Add(1)
				return errors.Join(tx.Set(fmt.Sprint("calls/", i), nil), tx.Increment("n", 1))
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if runs.Load() != callers {
		t.Errorf("%d Updates have taken %d runs", callers, runs.Load())
	}
	wantValue(t, s, "n", fmt.Sprint(callers))
}

// incrementLeases checks that the options apply only to a new key, whatever follows the Increment.
func incrementLeases(t *testing.T, s Leased) {
	a, b := grant(t, s, forever), grant(t, s, forever)
	for name, then := range map[string]func(tx *kv.Tx, key string) error{
		"Increment": func(tx *kv.Tx, key string) error { return tx.Increment(key, 1, kv.WithLease(b)) },
		"KeepLease": func(tx *kv.Tx, key string) error { return tx.Set(key, []byte("2"), kv.KeepLease()) },
		"Add": func(tx *kv.Tx, key string) error {
			_, err := tx.Add(key, 1, kv.WithLease(b))
			return err
		},
	} {
		sub := kv.Sub(s, name+"/")
		wantSum(t, sub, "lasting", 0, 0)
		wantSum(t, sub, "leased", 0, 0, kv.WithLease(a))
		mustUpdate(t, sub, func(tx *kv.Tx) (err error) {
			for _, key := range []string{"lasting", "leased", "new"} {
				err = errors.Join(err, tx.Increment(key, 1, kv.TTL(2*forever)), then(tx, key))
			}
			return err
		})
		for key, lease := range map[string]kv.LeaseID{"lasting": 0, "leased": a} {
			if item := wantValue(t, sub, key, "2"); item.Lease != lease {
				t.Errorf("after %s, %s has lease %d, want %d", name, key, item.Lease, lease)
			}
		}
		if info, err := s.TimeToLive(t.Context(), wantValue(t, sub, "new", "2").Lease); err != nil || info.TTL != 2*forever {
			t.Errorf("after %s, the new key's lease is %+v: %v", name, info, err)
		}
	}
}
