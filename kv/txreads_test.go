package kv_test

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// numbers is a table of numbers, whose index has the same order as its keys.
type numbers = kv.IndexedTable[numbered]

type numbered struct {
	Key string
	N   int
}

func newNumbers(s kv.KV) numbers {
	return numbers{Store: s, Prefix: "n/", Indexes: []kv.Index[numbered]{{Name: "key", Values: func(n numbered) []string { return []string{n.Key} }}}}
}

// numberReader is one way to read the table in an Update.
type numberReader struct {
	get  func(key string) (kv.Entry[numbered], error)
	scan func(kv.Range, ...kv.ScanOption) iter.Seq2[kv.Entry[numbered], error]
}

// waysToRead returns every way in which a program can get from a Tx to the table's records.
func waysToRead(table numbers, tx *kv.Tx) (ways []numberReader) {
	plain, sub := kv.Table[numbered]{Store: table.Store, Prefix: table.Prefix}, kv.Sub(table.Store, table.Prefix)
	for _, from := range []interface {
		Get(string) (kv.Item, error)
		Scan(kv.Range, ...kv.ScanOption) iter.Seq2[kv.Item, error]
	}{tx.Sub("n/"), &tx.Sub("n/").ReadTx, tx.ReadTx.Sub("n").Sub("/"), tx.For(sub), tx.ReadTx.For(sub), new(tx.ReadTx).Sub("n/")} {
		ways = append(ways, numberReader{func(key string) (kv.Entry[numbered], error) { return plain.Decode(from.Get(key)) },
			func(r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Entry[numbered], error] {
				return func(yield func(kv.Entry[numbered], error) bool) {
					from.Scan(r, opts...)(func(item kv.Item, err error) bool { return yield(plain.Decode(item, err)) })
				}
			}})
	}
	for _, view := range []kv.TableView[numbered]{plain.In(tx).TableView, plain.At(&tx.ReadTx), table.At(&tx.ReadTx).TableView} {
		ways = append(ways, numberReader{view.Get, view.Scan})
	}
	for _, view := range []kv.IndexedView[numbered]{table.In(tx).IndexedView, table.At(&tx.ReadTx)} {
		ways = append(ways, numberReader{func(key string) (kv.Entry[numbered], error) { return view.Lookup("key", key) },
			func(r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Entry[numbered], error] {
				return view.Find("key", r, opts...)
			}})
	}
	return ways
}

// serialStep repeats a step of an Update on a model, and returns an error if it has read something
// else.
type serialStep func(model map[string]int) error

func randomKey(rng *rand.Rand) string { return strconv.Itoa(rng.IntN(8)) }

func randomGet(rng *rand.Rand, from numberReader) (serialStep, error) {
	key := randomKey(rng)
	e, err := from.get(key)
	if errors.Is(err, kv.ErrNotFound) {
		err = nil
	}
	return func(model map[string]int) error {
		if e.Value.N != model[key] {
			return fmt.Errorf("key %s was read as %d instead of %d", key, e.Value.N, model[key])
		}
		return nil
	}, err
}

func randomScan(rng *rand.Rand, from numberReader) (serialStep, error) {
	r := kv.From(randomKey(rng)).Before(randomKey(rng) + "x")
	limit := rng.IntN(4)
	reverse := rng.IntN(2) == 0
	opts := []kv.ScanOption{kv.Limit(limit)}
	if reverse {
		opts = append(opts, kv.Reverse())
	}
	var got []numbered
	for e, err := range from.scan(r, opts...) {
		if err != nil {
			return nil, err
		}
		got = append(got, numbered{e.Key, e.Value.N})
	}
	return func(model map[string]int) error {
		var want []numbered
		keys := slices.Sorted(maps.Keys(model))
		if reverse {
			slices.Reverse(keys)
		}
		for _, key := range keys {
			if r.Contains(key) && (limit == 0 || len(want) < limit) {
				want = append(want, numbered{key, model[key]})
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("range %v was read as %v instead of %v", r, got, want)
		}
		return nil
	}, nil
}

func randomWrite(rng *rand.Rand, to kv.IndexedTx[numbered]) (serialStep, error) {
	key, n := randomKey(rng), 1+rng.IntN(1e9)
	if rng.IntN(3) == 0 {
		return func(model map[string]int) error { delete(model, key); return nil }, to.Delete(key)
	}
	return func(model map[string]int) error { model[key] = n; return nil }, to.Set(key, numbered{key, n})
}

func TestUpdatesAreSerialHoweverTheyRead(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		db := replkvtest.Open(t)
		table := newNumbers(db)
		must(t, table.Build(t.Context()))
		var mu sync.Mutex
		committed := map[kv.Revision][]serialStep{}
		var callers sync.WaitGroup
		for caller := range uint64(4) {
			rng := rand.New(rand.NewPCG(seed, caller))
			callers.Go(func() {
				for range 25 {
					var steps []serialStep
					rev, err := db.Update(t.Context(), func(tx *kv.Tx) (err error) {
						steps = make([]serialStep, 1+rng.IntN(6))
						ways := waysToRead(table, tx)
						for i := 0; i < len(steps) && err == nil; i++ {
							switch from := ways[rng.IntN(len(ways))]; rng.IntN(3) {
							case 0:
								steps[i], err = randomGet(rng, from)
							case 1:
								steps[i], err = randomScan(rng, from)
							default:
								steps[i], err = randomWrite(rng, table.In(tx))
							}
						}
						time.Sleep(time.Duration(rng.IntN(1000)) * time.Microsecond)
						return errors.Join(err, tx.Set(fmt.Sprint("caller/", caller), nil)) // gives each Update its own revision
					})
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					committed[rev] = steps
					mu.Unlock()
				}
			})
		}
		callers.Wait()
		model := map[string]int{}
		for _, rev := range slices.Sorted(maps.Keys(committed)) {
			for _, step := range committed[rev] {
				if err := step(model); err != nil {
					t.Fatalf("in revision %d: %v", rev, err)
				}
			}
		}
	})
}

// A program that is used to cursors may pull from a scan, and stop it only after the Update.
func TestUnfinishedScanCountsAsRead(t *testing.T) {
	db := replkvtest.Open(t)
	_, err := db.Set(t.Context(), "a", []byte("old"))
	must(t, err)
	var seen []string
	_, err = db.Update(t.Context(), func(tx *kv.Tx) error {
		next, stop := iter.Pull2(tx.Scan(kv.Prefix("a")))
		t.Cleanup(stop)
		item, err, _ := next()
		if seen = append(seen, string(item.Value)); len(seen) == 1 && err == nil {
			_, err = db.Set(t.Context(), "a", []byte("new"))
		}
		return errors.Join(err, tx.Set("copy", item.Value))
	})
	if got := strings.Join(seen, " "); err != nil || got != "old new" {
		t.Errorf("the Update read %q: %v", got, err)
	}
}

func TestReadsInUpdateDoNotSlowDownWithItsWrites(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	allocated := func(t *testing.T, records int) uint64 {
		db := replkvtest.Open(t)
		table := newNumbers(db)
		must(t, table.Build(t.Context()))
		var before, after runtime.MemStats
		_, err := db.Update(t.Context(), func(tx *kv.Tx) error {
			runtime.ReadMemStats(&before)
			defer runtime.ReadMemStats(&after)
			for i := range records {
				key := strconv.Itoa(i)
				if _, err := table.In(tx).Lookup("key", key); !errors.Is(err, kv.ErrNotFound) {
					return fmt.Errorf("lookup of %s: %v", key, err)
				}
				if err := table.In(tx).Set(key, numbered{key, i}); err != nil {
					return err
				}
			}
			return nil
		})
		must(t, err)
		return after.TotalAlloc - before.TotalAlloc
	}
	synctest.Test(t, func(t *testing.T) {
		if few, many := allocated(t, 100), allocated(t, 800); many > 20*few {
			t.Errorf("eight times the records allocate %d times as much", many/few)
		}
	})
}

func TestLeaseOfAnUncommittedTTLIsRefused(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			must(t, tx.Set("login", nil, kv.TTL(time.Minute)))
			must(t, tx.Set("renamed", nil, kv.TTL(time.Minute)))
			must(t, tx.Set("renamed", nil, kv.KeepLease()))
			must(t, tx.Increment("visits", 1, kv.TTL(time.Minute)))
			for scanned, err := range tx.Scan(kv.All(), kv.KeysOnly()) {
				must(t, err)
				got, err := tx.Get(scanned.Key)
				must(t, err)
				for _, item := range []kv.Item{scanned, got} {
					if err := tx.Set("token", nil, kv.WithLease(item.Lease)); !errors.Is(err, kv.ErrInvalidArgument) {
						t.Errorf("attaching a key to the lease of %s returns %v", item.Key, err)
					}
				}
			}
			return nil
		})
		must(t, err)
		time.Sleep(2 * time.Minute)
		if left := contents(t, s); len(left) != 0 {
			t.Errorf("after their TTL, the store has the keys %q", left)
		}
	})
}
