package workload

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// mirrors checks that a Mirror without an error catches up, and that only the end of its own member
// stops one.
type mirrors struct{ all []*follower }

const mirrorPrefix = layersPrefix + "table/"

// follower is a Mirror and its store.
type follower struct {
	*replkv.Mirror[int]
	store concurrency.Store
	id    string
}

func table(s replkv.KV) replkv.Table[int] { return replkv.Table[int]{Store: s, Prefix: mirrorPrefix} }

func (m *mirrors) begin(ctx context.Context, r *Load) (err error) {
	for n := range 3 {
		f := &follower{}
		if f.store, f.id = r.newClient().db(); n > 0 && r.cfg.Dial != nil {
			f.id = "remote"
			f.store, err = r.cfg.Dial()
		}
		if err == nil {
			f.Mirror, err = table(f.store).OpenMirror(ctx)
		}
		if err != nil {
			return err
		}
		m.all = append(m.all, f)
	}
	return nil
}

func (*mirrors) clients(r *Load) []func(context.Context) {
	c := r.newCaller()
	return []func(context.Context){func(ctx context.Context) {
		for n := 0; ctx.Err() == nil; n++ {
			store, _ := c.store()
			call, cancel := context.WithTimeout(ctx, c.timeout())
			if key := fmt.Sprint(c.rng.IntN(10)); n%4 == 0 {
				table(store).Delete(call, key) // the judge needs no outcome
			} else {
				table(store).Set(call, key, n)
			}
			cancel()
			c.rest(ctx)
		}
	}}
}

func (m *mirrors) settle(ctx context.Context, r *Load) {
	for _, f := range m.all {
		serves := f.id == "remote" || slices.ContainsFunc(r.cfg.Cluster.Up(), func(i int) bool {
			s, _ := r.cfg.Cluster.Member(i)
			return s == f.store
		})
		if _, _, stop := f.All(); stopped(f.store) && stop == nil {
			r.fail("the member %s has stopped, but its mirror does not say so", f.id)
		} else if serves {
			r.await(ctx, func() error { return f.equals(ctx, r.firstUp()) })
			r.count(CountMirrors)
		}
		f.Close()
	}
}

func (f *follower) equals(ctx context.Context, s replkv.KV) error {
	want := map[string]int{}
	for e, err := range table(s).Scan(ctx, replkv.All()) {
		if err != nil {
			return err
		}
		want[e.Key] = e.Value
	}
	if got, _, stop := f.All(); stop != nil || !maps.Equal(got, want) {
		return fmt.Errorf("the mirror of %s has %v and the error %v, but the store has %v", f.id, got, stop, want)
	}
	return nil
}

func (*mirrors) check(*Load) {}
