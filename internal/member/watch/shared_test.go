package watch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// TestLargeRevision changes the keys of many watchers in one transaction. Each watcher must receive
// its events in the order of the transaction, without looking at those of the others.
func TestLargeRevision(t *testing.T) {
	sweep.Heavy(t)
	const groups = 300
	w := newWorld(t, Limits{})
	key := func(group, i int) string { return fmt.Sprintf("%04d/%04d", group, i) }
	var ops []kv.Op
	for g := range groups {
		w.fill(fmt.Sprintf("%04d/", g), 1)
		ops = append(ops, kv.DeleteOp(kv.Key(key(g, 0))), kv.SetOp(key(g, 1), nil), kv.SetOp(key(g, 2), nil))
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })

	watches := []Options{{Range: kv.All()}, {Range: kv.From(key(groups/2, 0))}}
	for g := range groups {
		prefix := kv.Prefix(fmt.Sprintf("%04d/", g))
		watches = append(watches, Options{Range: kv.Key(key(g, 1))}, Options{Range: prefix}, Options{Range: kv.Between(key(g, 2), key(g+1, 1))},
			Options{Range: prefix, WatchOptions: kv.WatchOptionsOf([]kv.WatchOption{kv.OnlyPuts()})},
			Options{Range: prefix, WatchOptions: kv.WatchOptionsOf([]kv.WatchOption{kv.OnlyDeletes(), kv.WithPrevious()})})
	}
	loop, got := w.hub.NewLoop(), make([][]kv.Event, len(watches))
	var delivered sync.WaitGroup
	delivered.Add(len(watches))
	for i, o := range watches {
		o.After, o.Shared = w.s.State().Revision, i%2 == 0
		if _, err := loop.Add(o, func(c kv.Change, err error) error { got[i] = c.Events; delivered.Done(); return err }); err != nil {
			t.Fatal(err)
		}
	}
	go loop.Run(t.Context(), context.Background())
	w.attachedNow(len(watches))
	w.apply(session, &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: ops}})
	delivered.Wait()

	all, events := got[0], 0
	if len(all) != len(ops) {
		t.Fatalf("%d of %d events", len(all), len(ops))
	}
	for i, o := range watches {
		want := slices.DeleteFunc(slices.Clone(all), func(e kv.Event) bool { return !o.Range.Contains(e.Item.Key) || !o.Wants(e.Kind) })
		same := func(a, b kv.Event) bool { return a.Item.Key == b.Item.Key && (a.Prev != nil) == o.Previous }
		if events += len(want); !slices.EqualFunc(got[i], want, same) {
			t.Fatalf("%+v: got %+v, want %+v", o, got[i], want)
		}
	}
	if n := w.hub.examined.Load(); n > int64(4*events) {
		t.Errorf("the watchers looked at %d events to deliver %d", n, events)
	}
}

// TestAudience checks that an event visits only the watchers that want it, while watchers of one
// key leave.
func TestAudience(t *testing.T) {
	var a audience
	var all []*Watcher
	for i := range 90 {
		opts := [][]kv.WatchOption{nil, {kv.OnlyPuts()}, {kv.OnlyDeletes()}}[i%3]
		w := &Watcher{o: Options{Range: []kv.Range{kv.Key("k"), kv.All()}[i%2], WatchOptions: kv.WatchOptionsOf(opts)}}
		a.of(w).add(w)
		all = append(all, w)
	}
	for rng := rand.New(rand.NewPCG(1, 2)); len(all) > 0; {
		i := rng.IntN(len(all))
		a.of(all[i]).remove(all[i])
		all = slices.Delete(all, i, i+1)
		for _, kind := range []kv.EventKind{kv.EventPut, kv.EventDelete} {
			visits := map[*Watcher]int{}
			a.each(kind, []byte("k"), func(w *Watcher) { visits[w]++ })
			for _, w := range all {
				if w.o.Wants(kind) {
					visits[w]--
				}
			}
			for w, n := range visits {
				if n != 0 {
					t.Fatalf("%v: %d visits too many for %+v", kind, n, w.o)
				}
			}
		}
	}
}
