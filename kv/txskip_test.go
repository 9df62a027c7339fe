package kv_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/kv"
)

// sortedKeys is a Snapshot that counts its scans, and the items that they yield.
type sortedKeys struct {
	kv.Snapshot
	keys  []string
	scans int
	items int
}

func orderKey(i int) string { return fmt.Sprintf("orders/%05d", i) }

func newOrders(n int) *sortedKeys {
	s := new(sortedKeys)
	for i := range n {
		s.keys = append(s.keys, orderKey(i))
	}
	return s
}

func (s *sortedKeys) Revision() kv.Revision { return 1 }

func (s *sortedKeys) Scan(_ context.Context, r kv.Range, o kv.ScanOptions) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		s.scans++
		for _, key := range selectKeys(s.keys, r, o) {
			s.items++
			if !yield(kv.Item{Key: key}, nil) {
				return
			}
		}
	}
}

func selectKeys(sorted []string, r kv.Range, o kv.ScanOptions) []string {
	keys := slices.DeleteFunc(slices.Clone(sorted), func(key string) bool { return !r.Contains(key) })
	if o.Reverse {
		slices.Reverse(keys)
	}
	if o.Limit > 0 {
		keys = keys[:min(len(keys), o.Limit)]
	}
	return keys
}

func TestTakingFirstKeysReadsEachFewTimes(t *testing.T) {
	const n = 1000
	for name, c := range map[string]struct {
		opts   []kv.ScanOption
		spared int // how many keys stay before those that are taken
		scans  int // for each key
		items  int // for each key
	}{
		"limit":          {[]kv.ScanOption{kv.Limit(1)}, 0, 1, 2},
		"break":          {nil, 0, 1, 2},
		"reverse":        {[]kv.ScanOption{kv.Reverse(), kv.Limit(1)}, 0, 1, 2},
		"second":         {nil, 1, 2, 20},
		"reverse second": {[]kv.ScanOption{kv.Reverse(), kv.Limit(2)}, 1, 3, 20},
	} {
		t.Run(name, func(t *testing.T) {
			from := newOrders(n + c.spared)
			tx := kv.NewTx(t.Context(), from, kv.TxLimits{})
			for range n {
				passed := 0
				for item, err := range tx.Scan(kv.Prefix("orders/"), c.opts...) {
					must(t, err)
					if passed == c.spared {
						must(t, tx.Delete(item.Key))
						break
					}
					passed++
				}
			}
			if from.scans > c.scans*n+100 || from.items > c.items*n+200 {
				t.Errorf("taking %d keys took %d scans of %d items", n, from.scans, from.items)
			}
			if txn := tx.Txn(); len(txn.If) != 1 || len(txn.Then) != n {
				t.Errorf("the Txn has %d conditions and %d writes, want 1 and %d", len(txn.If), len(txn.Then), n)
			}
		})
	}
}

// TestScansAmongManyDeletions compares scans with a model, also while their loops write and scan.
// The conditions must cover exactly the keys that the scans have passed.
func TestScansAmongManyDeletions(t *testing.T) {
	const n = 200
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		from := newOrders(n)
		tx := kv.NewTx(t.Context(), from, kv.TxLimits{})
		model := map[string]bool{}
		for _, key := range from.keys {
			model[key] = true
		}
		read := map[string]bool{}
		var scan func(depth int)
		scan = func(depth int) {
			first := random.IntN(n)
			ranges := []kv.Range{kv.All(), kv.Prefix("orders/"), kv.From(orderKey(first)), kv.Between(orderKey(first), orderKey(first+60))}
			r := ranges[random.IntN(len(ranges))]
			o := kv.ScanOptions{Reverse: random.IntN(2) == 0, Limit: random.IntN(25)}
			opts := []kv.ScanOption{kv.Limit(o.Limit)}
			if o.Reverse {
				opts = append(opts, kv.Reverse())
			}
			want := selectKeys(slices.Sorted(maps.Keys(model)), r, o)
			deletes := random.IntN(3) == 0 && o.Limit > 0
			var got []string
			for item, err := range tx.Scan(r, opts...) {
				must(t, err)
				got = append(got, item.Key)
				if deletes {
					must(t, tx.Delete(item.Key))
					delete(model, item.Key)
				}
				if random.IntN(40) == 0 {
					key := orderKey(random.IntN(n)) + "+"[:random.IntN(2)]
					must(t, tx.Set(key, nil))
					model[key] = true
				}
				if depth == 0 && random.IntN(30) == 0 {
					scan(1)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d: the scan of %v with %+v yields %q, want %q", seed, r, o, got, want)
			}
			for _, key := range selectKeys(from.keys, r, kv.ScanOptions{}) {
				last := len(got) - 1
				read[key] = read[key] || o.Limit == 0 || len(got) < o.Limit || key == got[last] || (key < got[last]) != o.Reverse
			}
		}
		for range 1 + seed/2 {
			scan(0)
		}
		conditions := tx.Txn().If
		for _, key := range from.keys {
			if covered := slices.ContainsFunc(conditions, func(c kv.Compare) bool { return c.Range.Contains(key) }); covered != read[key] {
				t.Fatalf("seed %d: a condition covers %s: %v, want %v", seed, key, covered, read[key])
			}
		}
	}
}

func TestScanInAnUpdateAllocatesNothingForEachKey(t *testing.T) {
	const n = 1000
	orders := newOrders(n)
	allocations := testing.AllocsPerRun(3, func() {
		for _, err := range kv.NewTx(t.Context(), orders, kv.TxLimits{}).Scan(kv.All()) {
			must(t, err)
		}
	})
	if allocations > n/10 {
		t.Errorf("a scan of %d keys took %v allocations", n, allocations)
	}
}
