package store

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// sparse is a history in which most keys are deleted most of the time, so that there are many gaps.
type sparse struct {
	entries [][]*command.Op
	deleted [][]uint64 // by each operation
	model   *model     // at the end
}

func sparseKey(rng *rand.Rand) string { return fmt.Sprintf("%02d", rng.IntN(60)) }

func sparseRange(rng *rand.Rand) kv.Range {
	a, b := sparseKey(rng), sparseKey(rng)
	return []kv.Range{kv.All(), kv.From(a), kv.Between(min(a, b), max(a, b))}[rng.IntN(3)]
}

func newSparse(rng *rand.Rand, entries int) *sparse {
	h := &sparse{model: newModel()}
	for range entries {
		var ops []*command.Op
		var deleted []uint64
		for range 1 + rng.IntN(6) {
			op := setOp(sparseKey(rng), fmt.Sprint(rng.Int()))
			switch n := rng.IntN(100); {
			case n < 20:
				from, to, open := sparseRange(rng).Bounds()
				op = &command.Op{Kind: command.DeleteRange, Key: []byte(from), To: []byte(to), Open: open}
			case n < 30:
				op = deleteOp(sparseKey(rng))
			case n < 32:
				op = &command.Op{Kind: command.Compact, Revision: uint64(max(1, int(h.model.Rev)-rng.IntN(20)))}
			}
			ops, deleted = append(ops, op), append(deleted, h.model.apply(op).Deleted)
		}
		h.entries, h.deleted = append(h.entries, ops), append(h.deleted, deleted)
	}
	return h
}

// check compares random reads of a view with the model.
func (h *sparse) check(rng *rand.Rand, v *View) error {
	r, p := sparseRange(rng), Page{Reverse: rng.IntN(2) == 0, Limit: rng.IntN(3)}
	want := h.model.Scan(r, v.rev, p.Reverse)
	if p.Limit > 0 {
		want = want[:min(len(want), p.Limit)]
	}
	if got, _, err := v.Scan(r, p); err != nil || !equalItems(got, want) {
		return fmt.Errorf("%v, %+v at revision %d: got %+v, %v; want %+v", r, p, v.rev, got, err, want)
	}
	key := sparseKey(rng)
	item, ok := h.model.At(key, v.rev)
	if got, err := v.Get(key); ok != (err == nil) || ok && !sameItem(got, item) || !ok && err != kv.ErrNotFound {
		return fmt.Errorf("%s at revision %d: got %+v, %v; want %+v", key, v.rev, got, err, item)
	}
	return nil
}

// checkTxn compares a random read-only transaction with the model.
func (h *sparse) checkTxn(rng *rand.Rand, s *Store) error {
	get := kv.Op{Kind: kv.OpGet, Range: sparseRange(rng), Reverse: rng.IntN(2) == 0}
	res, err := s.ReadTxn(&kv.Txn{Then: []kv.Op{get}})
	if want := h.model.Scan(get.Range, res.Revision, get.Reverse); err != nil || !equalItems(res.Results[0].Items, want) {
		return fmt.Errorf("%+v at revision %d: got %+v, %v; want %+v", get, res.Revision, res, err, want)
	}
	return nil
}

// TestViewsOverGaps reads at recent revisions, while keys come and go and their history is removed.
func TestViewsOverGaps(t *testing.T) {
	sweep.Heavy(t)
	for seed := range uint64(sweep.Size(2, 200)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 2))
			h, l := newSparse(rng, 400), memLoader(t, Options{SmallPieces: true})
			var readers sync.WaitGroup
			defer readers.Wait()
			turns := make(chan struct{}, 2) // keeps the readers from starving the writer
			defer close(turns)
			for r := range uint64(2) {
				readers.Go(func() { h.read(t, l.s, rand.New(rand.NewPCG(seed, 3+r)), turns) })
			}
			x, maxGaps := l.s.eng.Load().index, 0
			for i, ops := range h.entries {
				turns <- struct{}{}
				for j, r := range l.apply(ops)[0].Batches[0].Ops {
					if r.Deleted != h.deleted[i][j] {
						t.Fatalf("entry %d: %+v deleted %d keys, want %d", i, ops[j], r.Deleted, h.deleted[i][j])
					}
				}
				if rng.IntN(10) == 0 {
					if err := l.s.Sweep(); err != nil || superseded(t, l.s) > 0 {
						t.Fatalf("entry %d: history is left, %v", i, err)
					}
				}
				maxGaps = max(maxGaps, x.TestHooks().Stats().Gaps)
			}
			if maxGaps < 3 {
				t.Errorf("there were at most %d gaps", maxGaps)
			}
		})
	}
}

// read keeps a few views of different ages open, and checks them once for each turn.
func (h *sparse) read(t *testing.T, s *Store, rng *rand.Rand, turns <-chan struct{}) {
	var views [4]*View
	for range turns {
		st := s.State()
		if v, err := s.View(max(1, st.Compacted, st.Revision-kv.Revision(rng.IntN(3)*rng.IntN(10)))); err == nil {
			t.Cleanup(func() { v.Close() })
			views[min(rng.IntN(8), len(views)-1)] = v
		}
		if err := h.checkTxn(rng, s); err != nil && !t.Failed() {
			t.Error(err)
		}
		for _, v := range views {
			if v == nil || t.Failed() {
				continue
			}
			if err := h.check(rng, v); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestChangesOfKeys checks that a query for some keys returns what a query for all keys has for
// them.
func TestChangesOfKeys(t *testing.T) {
	seed := sweep.Seed()
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 4))
	h, l := newSparse(rng, 200), memLoader(t, Options{SmallPieces: true})
	for _, ops := range h.entries {
		l.apply(ops)
		st, keys := l.s.State(), sparseRange(rng)
		after := st.Compacted + kv.Revision(rng.IntN(int(st.Revision-st.Compacted)+1))
		var want []kv.Change
		for _, c := range changesOf(t, l.s, kv.All(), after, 1<<20) {
			if c.Events = slices.DeleteFunc(c.Events, func(e kv.Event) bool { return !keys.Contains(e.Item.Key) }); len(c.Events) > 0 {
				want = append(want, c)
			}
		}
		if got := changesOf(t, l.s, keys, after, 1+rng.IntN(500)); !reflect.DeepEqual(got, want) {
			t.Fatalf("%v after revision %d:\n got %+v\nwant %+v", keys, after, got, want)
		}
	}
}

// overtaken runs a read-only transaction, and applies op after its view has opened, but before it
// has read any range.
func overtaken(t *testing.T, l *loader, txn *kv.Txn, op *command.Op) kv.TxnResult {
	x, done := l.s.eng.Load().index, make(chan kv.TxnResult)
	unblock := x.TestHooks().BlockWalks()
	go func() {
		res, err := l.s.ReadTxn(txn)
		if err != nil {
			t.Error(err)
		}
		done <- res
	}()
	for x.TestHooks().OpenViews() == 0 {
		runtime.Gosched()
	}
	l.one(op)
	unblock()
	return <-done
}

// TestOvertakenTxn creates a key in a run of deleted ones while a transaction reads them.
func TestOvertakenTxn(t *testing.T) {
	l, key := memLoader(t, Options{}), string(benchKey(50))
	l.fill(100)
	since := l.s.State().Revision
	l.one(&command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true})
	x := l.s.eng.Load().index
	if err := x.Write(); err != nil {
		t.Fatal(err)
	}
	unchanged := kv.TxnOp(kv.Txn{If: []kv.Compare{kv.Unchanged(kv.Key(key), since)}})
	res := overtaken(t, l, &kv.Txn{Then: []kv.Op{kv.GetOp(kv.All()), unchanged}}, setOp(key, "new"))
	if len(res.Results[0].Items) > 0 || res.Results[1].Txn.Succeeded {
		t.Errorf("the transaction finds %+v, and unchanged is %v", res.Results[0].Items, res.Results[1].Txn.Succeeded)
	}
	if err := x.Write(); err != nil {
		t.Fatal(err)
	}
	if items, _, _, err := l.s.Scan(kv.All(), Page{}); err != nil || len(items) != 1 {
		t.Errorf("afterwards, a scan finds %+v, %v", items, err)
	}
}

// TestChangesAheadOfState reads after a revision that has been committed, but is not visible yet.
func TestChangesAheadOfState(t *testing.T) {
	l := memLoader(t, Options{})
	before := l.s.State()
	l.one(setOp("k", ""))
	newest := l.s.state.Swap(&before).Revision
	for _, keys := range []kv.Range{kv.All(), kv.Key("k")} {
		if page, err := l.s.Changes(ChangesQuery{After: newest, Keys: keys, Want: every}); err != nil || page.Through != newest {
			t.Errorf("Changes of %v = %+v, %v, want Through = %d", keys, page, err, newest)
		}
	}
}
