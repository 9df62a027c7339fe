package kv_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

type unwrapping struct{ kv.Store }

func (w unwrapping) Unwrap() kv.KV { return w.Store }

// embedding has no Unwrap, and cannot be compared.
type embedding struct {
	kv.Store
	_ func()
}

// lowerCase embeds its store as an unexported field.
type (
	unexported kv.Store
	lowerCase  struct{ unexported }
)

// concealing has its store in a named field. Only Update works.
type concealing struct {
	kv.KV
	store kv.KV
}

func (w concealing) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return w.store.Update(ctx, fn)
}

// placedStore is a store, and the prefix that its keys have in the DB.
type placedStore struct {
	kv.Store
	name    string
	prefix  string
	unwraps bool // all of its wrappers have Unwrap
}

// layered returns s, and s below each combination of up to depth Subs and wrappers.
func layered(s placedStore, depth int) []placedStore {
	all := []placedStore{s}
	if depth == 0 {
		return all
	}
	for _, next := range []placedStore{
		{kv.SubStore(s.Store, "1/"), s.name + ".Sub(1/)", s.prefix + "1/", s.unwraps},
		{kv.SubStore(s.Store, "11/"), s.name + ".Sub(11/)", s.prefix + "11/", s.unwraps},
		{unwrapping{s.Store}, s.name + ".unwrapping", s.prefix, s.unwraps},
		{embedding{Store: s.Store}, s.name + ".embedding", s.prefix, false},
		{lowerCase{s.Store}, s.name + ".lowerCase", s.prefix, false},
	} {
		all = append(all, layered(next, depth-1)...)
	}
	return all
}

// keyWritten returns the key in the DB that a table writes in a transaction of begins. It commits nothing.
func keyWritten(t *testing.T, begins, store kv.KV) (key string, err error) {
	rollback := errors.New("roll back")
	_, err = begins.Update(t.Context(), func(tx *kv.Tx) error {
		if err := (kv.Table[int]{Store: store, Prefix: "plans/"}).In(tx).Set("k", 1); err != nil {
			return err
		}
		key, _ = tx.Txn().Then[0].Range.Single()
		return rollback
	})
	if errors.Is(err, rollback) {
		return key, nil
	}
	return "", err
}

func TestWrappersMoveNoKey(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		stores := layered(placedStore{Store: s.(kv.Store), name: "store", unwraps: true}, 3)
		for _, begins := range stores {
			for _, table := range stores {
				want := table.prefix + "plans/k"
				mustWork := begins.name == table.name || (table.unwraps && kv.Prefix(begins.prefix).Contains(want))
				got, err := keyWritten(t, begins.Store, table.Store)
				if got != want && (mustWork || !errors.Is(err, kv.ErrInvalidArgument)) {
					t.Fatalf("a table on %s writes %q in an Update of %s, want %q: %v", table.name, got, begins.name, want, err)
				}
			}
		}
	})
}

func TestSubOfAConcealingWrapper(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		var w kv.KV = concealing{store: kv.Sub(s, "app/")}
		one := kv.Sub(w, "tenants/1")
		for name, c := range map[string]struct {
			begins kv.KV
			table  kv.KV
			want   string // "" for a refusal
		}{
			"the wrapper itself":  {w, w, "app/plans/k"},
			"an equal Sub":        {kv.Sub(w, "tenants/1"), one, "app/tenants/1plans/k"},
			"inside a Sub":        {kv.Sub(w, "tenants/"), one, "app/tenants/1plans/k"},
			"the whole wrapper":   {w, one, ""},
			"a longer name":       {kv.Sub(w, "tenants/10"), one, ""},
			"a name with the end": {kv.Sub(w, "old/tenants/1"), one, ""},
			"outside the Sub":     {one, w, ""},
		} {
			got, err := keyWritten(t, c.begins, c.table)
			if got != c.want || (got == "" && !errors.Is(err, kv.ErrInvalidArgument)) {
				t.Errorf("%s: the table writes %q, want %q: %v", name, got, c.want, err)
			}
		}
	})
}

// guarded replaces its store under a lock.
type guarded struct {
	kv.KV // nil
	mu    sync.RWMutex
	store kv.KV
}

func (w *guarded) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.store.Update(ctx, fn)
}

func (w *guarded) replace(store kv.KV) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.store = store
}

// byValue has another wrapper in a field of a struct type.
type byValue struct {
	kv.KV // nil
	inner concealing
}

func (w byValue) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return w.inner.Update(ctx, fn)
}

func TestTenantInANamedField(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		tenant := kv.SubStore(s.(kv.Store), "tenants/4/")
		for name, wrapper := range map[string]kv.KV{
			"one wrapper":           concealing{store: tenant},
			"a pointer":             &concealing{store: tenant},
			"two wrappers":          concealing{store: concealing{store: tenant}},
			"around an embedding":   concealing{store: embedding{Store: tenant}},
			"around an Unwrap":      concealing{store: unwrapping{tenant}},
			"inside an embedding":   struct{ kv.KV }{concealing{store: tenant}},
			"a Sub in between":      concealing{store: kv.Sub(concealing{store: s}, "tenants/4/")},
			"a wrapper with a lock": &guarded{store: tenant},
			"a struct in a struct":  byValue{inner: concealing{store: tenant}},
		} {
			if key, err := keyWritten(t, wrapper, wrapper); key != "tenants/4/plans/k" {
				t.Errorf("%s: in its own Update, the table writes %q: %v", name, key, err)
			}
			for _, begins := range []kv.KV{s, kv.Sub(s, "tenants/42/"), concealing{store: kv.Sub(s, "tenants/5/")}} {
				if key, err := keyWritten(t, begins, wrapper); !errors.Is(err, kv.ErrInvalidArgument) {
					t.Errorf("%s: in an Update of another store, the table writes %q: %v", name, key, err)
				}
			}
		}
	})
}

func TestConcurrentCallersFindTheTenant(t *testing.T) {
	db := replkvtest.Open(t)
	wrapper := &struct {
		concealing
		mu    sync.Mutex
		unset *sync.Mutex
	}{concealing: concealing{store: kv.Sub(db, "tenants/4/")}}
	_, _ = &wrapper.mu, wrapper.unset // only package kv uses them
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for range 2000 {
				if key, err := keyWritten(t, db, wrapper); !errors.Is(err, kv.ErrInvalidArgument) {
					t.Errorf("the table writes %q: %v", key, err)
					return
				}
			}
		})
	}
	callers.Wait()
}

type account struct{ store kv.KV }

// routing chooses one of its stores.
type routing struct {
	kv.KV   // nil
	tenants map[string]*account
	public  kv.KV
}

func (w routing) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return cmp.Or(w.tenants["4"].store, w.public).Update(ctx, fn)
}

func TestRoutingWrapperWorksInItsOwnUpdate(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		wrapper := routing{
			tenants: map[string]*account{"4": {kv.Sub(s, "tenants/4/")}},
			public:  kv.Sub(s, "public/"),
		}
		if key, err := keyWritten(t, wrapper, wrapper); key != "tenants/4/plans/k" {
			t.Errorf("the table writes %q: %v", key, err)
		}
	})
}

// The race detector checks this test.
func TestWrapperMayReplaceItsStore(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		wrapper := &guarded{store: s}
		var replacing sync.WaitGroup
		defer replacing.Wait()
		for range 50 {
			replacing.Go(func() { wrapper.replace(s) })
			if key, err := keyWritten(t, s, wrapper); key != "plans/k" {
				t.Fatalf("the table writes %q: %v", key, err)
			}
		}
	})
}

func TestEnqueueInBehindAWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		mails := queue.Queue[string]{Store: kv.SubStore(unwrapping{db}, "a/"), Prefix: "mails/"}
		_, err := db.Update(ctx, func(tx *kv.Tx) error {
			_, err := mails.EnqueueIn(tx, "welcome")
			return err
		})
		must(t, err)
		if n, err := mails.Counts(ctx); n.Ready != 1 || err != nil {
			t.Errorf("Counts = %+v, %v; the store has %q", n, err, slices.Sorted(maps.Keys(contents(t, db))))
		}
	})
}

// refusingRevision has Unwrap, and a rule of its own.
type refusingRevision struct{ unwrapping }

func (refusingRevision) Revision(context.Context, ...kv.ReadOption) (kv.Revision, error) {
	return 0, fmt.Errorf("%w: ask the wrapper", kv.ErrPermissionDenied)
}

func TestUnwrapDoesNotBypassTheWrapper(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for _, err := range users(refusingRevision{unwrapping{s.(kv.Store)}}, byAge).Find(t.Context(), "age", kv.All()) {
			if errors.Is(err, kv.ErrPermissionDenied) {
				return
			}
		}
		t.Error("Find has not asked the wrapper for the revision")
	})
}
