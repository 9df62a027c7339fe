package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// countsItems counts the scans of a KV, and the items that they read.
type countsItems struct {
	kv.KV
	scans, items int
}

func (c *countsItems) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	c.scans++
	for range c.KV.Scan(ctx, r, opts...) {
		c.items++
	}
	return c.KV.Scan(ctx, r, opts...)
}

// listed returns the entries, with a star after each group.
func listed(t *testing.T, s kv.KV, prefix, delimiter string, opts ...kv.ScanOption) (out []string) {
	for e, err := range kv.List(t.Context(), s, prefix, delimiter, opts...) {
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, e.Key+map[bool]string{true: "*"}[e.Group])
	}
	return out
}

func TestListAgainstModel(t *testing.T) {
	random, db := rand.New(rand.NewPCG(1, 2)), replkvtest.Open(t)
	word := func(most int) (w string) {
		for range random.IntN(most + 1) {
			w += []string{"a", "b", "/", "\x00", "\xff"}[random.IntN(5)]
		}
		return w
	}
	s, w := kv.Sub(db, "tenant/"), kv.NewBulkWriter(t.Context(), db)
	var keys []string
	for range 400 {
		key := word(5) + word(1) + "a"[:random.IntN(2)]
		if key != "" {
			keys = append(keys, key)
			w.Set("tenant/"+key, nil)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	slices.Sort(keys)
	for range 300 {
		prefix := word(2)
		delimiter := word(2)
		limit := random.IntN(2) * random.IntN(20)
		reverse := random.IntN(2) == 0
		var want []string
		for _, key := range keys {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				if before, _, found := strings.Cut(rest, delimiter); found && delimiter != "" {
					key = prefix + before + delimiter + "*"
				}
				want = append(want, key)
			}
		}
		opts := []kv.ScanOption{kv.Limit(limit)}
		if want = slices.Compact(want); reverse {
			slices.Reverse(want)
			opts = append(opts, kv.Reverse())
		}
		if limit > 0 {
			want = want[:min(limit, len(want))]
		}
		if got := listed(t, s, prefix, delimiter, opts...); !slices.Equal(got, want) {
			t.Fatalf("prefix %q, delimiter %q, limit %d, reverse %v: got %q, want %q", prefix, delimiter, limit, reverse, got, want)
		}
	}
}

func TestListCostsWhatItReturns(t *testing.T) {
	for _, c := range []struct{ groups, size, scans, items int }{{groups: 20, size: 100, scans: 21, items: 50}, {groups: 2000, size: 1, scans: 6, items: 2000}} {
		s := &countsItems{KV: replkvtest.Open(t)}
		w := kv.NewBulkWriter(t.Context(), s.KV)
		for n := range c.groups * c.size {
			w.Set(fmt.Sprintf("%04d/%d", n/c.size, n), nil)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if got := listed(t, s, "", "/"); len(got) != c.groups || s.scans > c.scans || s.items > c.items {
			t.Errorf("%+v: %d entries have taken %d scans of %d items", c, len(got), s.scans, s.items)
		}
	}
}

func TestListReadsOneRevision(t *testing.T) {
	s := kvtest.NewFake()
	for n := range 30 {
		s.Set(t.Context(), fmt.Sprint(10+n, "/key"), nil)
	}
	var at kv.Revision
	n := 0
	for _, err := range kv.List(t.Context(), s, "", "/", kv.ReadAt(&at)) {
		if _, failed := s.Set(t.Context(), fmt.Sprint("late", n), nil); err != nil || failed != nil {
			t.Fatalf("List returned %v and a Set during it returned %v, want no errors", err, failed)
		}
		n++
	}
	if n != 30 || at != 31 {
		t.Errorf("%d entries at revision %d", n, at)
	}
}

func TestClearRangeOfSub(t *testing.T) {
	db := replkvtest.Open(t)
	w, tenant := kv.NewBulkWriter(t.Context(), db), kv.Sub(db, "a/")
	for n := range 10_001 {
		w.Set(fmt.Sprint("a/", n), nil)
	}
	if w.Set("b", nil); w.Flush() != nil {
		t.Fatalf("Flush of the initial keys failed: %v", w.Flush())
	}
	if _, err := tenant.DeleteRange(t.Context(), kv.All()); !errors.Is(err, kv.ErrTooLarge) || !strings.Contains(err.Error(), "ClearRange") {
		t.Errorf("DeleteRange: %v", err)
	}
	res, err := kv.ClearRange(t.Context(), tenant, kv.All())
	if left, _ := db.Count(t.Context(), kv.All()); err != nil || res.Deleted != 10_001 || left != 1 {
		t.Errorf("got %+v and %v, and %d keys are left", res, err, left)
	}
}
