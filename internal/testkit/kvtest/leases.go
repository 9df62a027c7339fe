package kvtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// Leased is the interface that RunLessor tests.
type Leased interface {
	kv.KV
	kv.Lessor
}

// RunLessor tests an implementation of kv.Lessor. open must return an empty store and register a
// cleanup that closes it.
func RunLessor(t *testing.T, open func(t *testing.T) Leased) {
	for name, test := range map[string]func(*testing.T, Leased){
		"Grants":      grants,
		"Attach":      attach,
		"KeepLease":   keepLease,
		"TTL":         ttls,
		"Rotate":      rotates,
		"Add":         addLeases,
		"Increment":   incrementLeases,
		"IndexedTTL":  indexedTTLInUpdate,
		"Revoke":      revokes,
		"Expires":     expires,
		"KeepAlive":   keepsAlive,
		"TimeToLive":  timeToLive,
		"BadArgument": badLeases,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

// forever is a TTL so long that the lease does not expire during a test.
const forever = time.Hour

func grant(t *testing.T, s Leased, ttl time.Duration, opts ...kv.GrantOption) kv.LeaseID {
	t.Helper()
	id, err := s.Grant(t.Context(), ttl, opts...)
	if err != nil || id <= 0 {
		t.Fatalf("Grant: %d, %v", id, err)
	}
	return id
}

func setOn(t *testing.T, s Leased, key string, id kv.LeaseID) kv.Revision {
	t.Helper()
	rev, err := s.Set(t.Context(), key, []byte("v"), kv.WithLease(id))
	if err != nil {
		t.Fatalf("Set %q: %v", key, err)
	}
	return rev
}

func keysOf(t *testing.T, s Leased, id kv.LeaseID) []string {
	t.Helper()
	info, err := s.TimeToLive(t.Context(), id, kv.WithKeys())
	if err != nil {
		t.Fatalf("TimeToLive: %v", err)
	}
	return info.Keys
}

func grants(t *testing.T, s Leased) {
	before, _ := s.Revision(t.Context())
	a, b := grant(t, s, forever), grant(t, s, kv.MaxLeaseTTL)
	c := grant(t, s, forever+1, kv.WithLeaseID(math.MaxInt64)) // the TTL is rounded up to milliseconds
	if a == b || c != math.MaxInt64 {
		t.Errorf("leases %d, %d, %d", a, b, c)
	}
	_, err := s.Grant(t.Context(), forever, kv.WithLeaseID(a))
	want(t, err, kv.ErrConflict)
	if after, _ := s.Revision(t.Context()); after != before {
		t.Errorf("a Grant changed the revision from %d to %d", before, after)
	}
	infos, err := s.Leases(t.Context())
	if err != nil || len(infos) != 3 || !slices.IsSortedFunc(infos, func(a, b kv.LeaseInfo) int { return int(min(1, max(-1, a.ID-b.ID))) }) {
		t.Fatalf("Leases: %v, %v", infos, err)
	}
	for _, l := range infos {
		ttl := map[kv.LeaseID]time.Duration{a: forever, b: kv.MaxLeaseTTL, c: forever + time.Millisecond}[l.ID]
		if l.TTL != ttl || l.Remaining > ttl || l.Keys != nil {
			t.Errorf("%+v, want a TTL of %v", l, ttl)
		}
	}
}

func attach(t *testing.T, s Leased) {
	a, b := grant(t, s, forever), grant(t, s, forever)
	rev := setOn(t, s, "k", a)
	if it, err := s.Get(t.Context(), "k"); err != nil || it.Lease != a || it.ModRevision != rev {
		t.Errorf("%+v, %v; want lease %d", it, err, a)
	}
	setOn(t, s, "k", b) // moves the key to the other lease
	setOn(t, s, "\x00\xff", b)
	if got := keysOf(t, s, a); len(got) > 0 {
		t.Errorf("the moved key is still attached to its old lease: %q", got)
	}
	if got := keysOf(t, s, b); !slices.Equal(got, []string{"\x00\xff", "k"}) {
		t.Errorf("keys %q", got)
	}
	set(t, s, "k", "plain") // detaches the key
	if it, err := s.Get(t.Context(), "k"); err != nil || it.Lease != 0 {
		t.Errorf("%+v, %v; want no lease", it, err)
	}
	if _, err := s.Delete(t.Context(), "\x00\xff"); err != nil {
		t.Error(err)
	}
	if got := keysOf(t, s, b); len(got) > 0 {
		t.Errorf("deleted and detached keys are still attached: %q", got)
	}
	before, _ := s.Revision(t.Context())
	_, err := s.Set(t.Context(), "k", nil, kv.WithLease(a^1<<40))
	want(t, err, kv.ErrLeaseNotFound)
	_, err = s.Set(t.Context(), "k", nil, kv.WithLease(a), kv.IfAbsent())
	want(t, err, kv.ErrConflict)
	if after, _ := s.Revision(t.Context()); after != before {
		t.Errorf("refused Sets changed the revision to %d; it was %d before", after, before)
	}
	if got := keysOf(t, s, a); len(got) > 0 {
		t.Errorf("a refused Set attached %q", got)
	}
}

func keepLease(t *testing.T, s Leased) {
	ctx := t.Context()
	a, b := grant(t, s, forever), grant(t, s, forever)
	wantLease := func(key string, lease kv.LeaseID) {
		t.Helper()
		if it, err := s.Get(ctx, key); err != nil || it.Lease != lease {
			t.Errorf("%+v, %v; want lease %d", it, err, lease)
		}
	}
	setOn(t, s, "k", a)
	put := kv.SetOp("k", nil)
	put.KeepLease = true
	for name, write := range map[string]func() error{
		"Set":      func() error { _, err := s.Set(ctx, "k", nil, kv.KeepLease()); return err },
		"with one": func() error { _, err := s.Set(ctx, "k", nil, kv.KeepLease(), kv.WithLease(b)); return err },
		"Txn":      func() error { _, err := s.Txn(ctx, kv.Txn{Then: []kv.Op{put}}); return err },
		"Update": func() error {
			_, err := s.Update(ctx, func(tx *kv.Tx) error { return tx.Set("k", nil, kv.KeepLease()) })
			return err
		},
	} {
		if err := write(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		wantLease("k", a)
	}
	if _, err := s.Set(ctx, "new", nil, kv.KeepLease(), kv.WithLease(b)); err != nil {
		t.Error(err)
	}
	wantLease("new", b)
	set(t, s, "plain", "")
	if _, err := s.Set(ctx, "plain", nil, kv.KeepLease(), kv.WithLease(b)); err != nil {
		t.Error(err)
	}
	wantLease("plain", 0)
	if err := s.Revoke(ctx, a); err != nil {
		t.Error(err)
	}
	_, err := s.Get(ctx, "k")
	want(t, err, kv.ErrNotFound)
}

func ttls(t *testing.T, s Leased) {
	ctx := t.Context()
	set := func(key string, opts ...kv.SetOption) kv.LeaseID {
		t.Helper()
		if _, err := s.Set(ctx, key, nil, opts...); err != nil {
			t.Fatalf("Set %q: %v", key, err)
		}
		it, err := s.Get(ctx, key)
		if err != nil {
			t.Fatal(err)
		}
		return it.Lease
	}
	wantTTL := func(id kv.LeaseID, ttl time.Duration, keys ...string) {
		t.Helper()
		if info, err := s.TimeToLive(ctx, id, kv.WithKeys()); err != nil || info.TTL != ttl || !slices.Equal(info.Keys, keys) {
			t.Errorf("%+v, %v; want a TTL of %v and the keys %q", info, err, ttl, keys)
		}
	}
	put := kv.SetOp("txn", nil)
	put.TTL = forever
	if _, err := s.Txn(ctx, kv.Txn{Then: []kv.Op{put}}); err != nil {
		t.Error(err)
	}
	_, err := s.Update(ctx, func(tx *kv.Tx) error {
		err := tx.Set("update", nil, kv.TTL(forever))
		return errors.Join(err, tx.Set("update", nil, kv.KeepLease()))
	})
	if err != nil {
		t.Error(err)
	}
	own := map[kv.LeaseID]bool{set("set", kv.TTL(forever)): true}
	for _, key := range []string{"txn", "update"} {
		it, err := s.Get(ctx, key)
		if err != nil || own[it.Lease] {
			t.Errorf("%+v, %v; want its own lease", it, err)
		}
		own[it.Lease] = true
		wantTTL(it.Lease, forever, key)
	}

	id := set("set", kv.TTL(2*forever))
	wantTTL(id, 2*forever, "set")
	if !own[id] || set("set", kv.TTL(forever), kv.KeepLease()) != id {
		t.Error("a Set with a TTL replaced the lease")
	}
	wantTTL(id, 2*forever, "set")
	if ttl, err := s.KeepAliveOnce(ctx, id); ttl != 2*forever || err != nil {
		t.Errorf("KeepAliveOnce: %v, %v", ttl, err)
	}
	set("further", kv.WithLease(id))
	if set("set", kv.TTL(forever)) == id {
		t.Error("a Set with a TTL affected another key")
	}
	wantTTL(id, 2*forever, "further")
	if set("set") != 0 {
		t.Error("a key that was set without a TTL still expires")
	}
	if _, err := s.Delete(ctx, "further"); err != nil {
		t.Error(err)
	}
	_, err = s.TimeToLive(ctx, id)
	want(t, err, kv.ErrLeaseNotFound)

	for _, opts := range [][]kv.SetOption{{kv.TTL(0)}, {kv.TTL(-forever)}, {kv.TTL(time.Second - 1)}, {kv.TTL(kv.MaxLongLeaseTTL + 1)}, {kv.TTL(forever), kv.WithLease(id)}} {
		_, err := s.Set(ctx, "bad", nil, opts...)
		want(t, err, kv.ErrInvalidArgument)
		_, err = s.Update(ctx, func(tx *kv.Tx) error { return tx.Set("bad", nil, opts...) })
		want(t, err, kv.ErrInvalidArgument)
	}
	put.TTL = 1
	_, err = s.Txn(ctx, kv.Txn{Then: []kv.Op{put}})
	want(t, err, kv.ErrInvalidArgument)
}

// rotates passes a key's lease on to another key, and gives the first a new TTL in the same Update.
// The new key sorts before or after the old one.
func rotates(t *testing.T, s Leased) {
	ctx := t.Context()
	for _, next := range []string{"a", "z"} {
		if _, err := s.Set(ctx, "old", nil, kv.TTL(forever)); err != nil {
			t.Fatal(err)
		}
		_, err := s.Update(ctx, func(tx *kv.Tx) error {
			old, err := tx.Get("old")
			return errors.Join(err, tx.Set(next, nil, kv.WithLease(old.Lease)), tx.Set("old", nil, kv.TTL(2*forever)))
		})
		if err != nil {
			t.Fatal(err)
		}
		for key, ttl := range map[string]time.Duration{next: forever, "old": 2 * forever} {
			it, err := s.Get(ctx, key)
			if err != nil {
				t.Fatal(err)
			}
			if info, err := s.TimeToLive(ctx, it.Lease, kv.WithKeys()); err != nil || info.TTL != ttl || !slices.Equal(info.Keys, []string{key}) {
				t.Errorf("the lease of %q is %+v, %v; want only that key, and a TTL of %v", key, info, err, ttl)
			}
		}
	}
}

func revokes(t *testing.T, s Leased) {
	id, other := grant(t, s, forever), grant(t, s, forever)
	for _, k := range []string{"c", "a", "b", "moved", "plain", "deleted"} {
		setOn(t, s, k, id)
	}
	setOn(t, s, "moved", other)
	set(t, s, "plain", "v")
	if _, err := s.Delete(t.Context(), "deleted"); err != nil {
		t.Fatal(err)
	}
	last := set(t, s, "last", "v")
	if err := s.Revoke(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if rev, _ := s.Revision(t.Context()); rev != last+1 {
		t.Errorf("three keys were deleted at revisions %d to %d, want a single one", last+1, rev)
	}
	var keys []string
	for it, err := range s.Scan(t.Context(), kv.All()) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, it.Key)
	}
	if !slices.Equal(keys, []string{"last", "moved", "plain"}) {
		t.Errorf("the remaining keys are %q", keys)
	}
	want(t, s.Revoke(t.Context(), id), kv.ErrLeaseNotFound)
	_, err := s.TimeToLive(t.Context(), id)
	want(t, err, kv.ErrLeaseNotFound)
	_, err = s.KeepAliveOnce(t.Context(), id)
	want(t, err, kv.ErrLeaseNotFound)
	want(t, s.KeepAlive(t.Context(), id), kv.ErrLeaseNotFound)
	// The ID can be granted again, and the new lease must not have any keys.
	if again := grant(t, s, forever, kv.WithLeaseID(id)); len(keysOf(t, s, again)) > 0 {
		t.Error("the new lease has keys from the old one")
	}
	if err := s.Revoke(t.Context(), id); err != nil {
		t.Error(err)
	}
	if rev, _ := s.Revision(t.Context()); rev != last+1 {
		t.Errorf("revoking a lease without keys created revision %d", rev)
	}
}

// waitFor waits until a condition is true.
func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(30 * time.Second); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%s: timed out after 30 s", what)
		}
	}
}

func expires(t *testing.T, s Leased) {
	began := time.Now()
	id := grant(t, s, kv.MinLeaseTTL)
	setOn(t, s, "k", id)
	if _, err := s.Set(t.Context(), "own", nil, kv.TTL(kv.MinLeaseTTL)); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the keys to expire", func() bool {
		n, err := s.Count(t.Context(), kv.All())
		return n == 0 && err == nil
	})
	if lived := time.Since(began); lived < kv.MinLeaseTTL {
		t.Errorf("the keys lived for %v", lived)
	}
	_, err := s.TimeToLive(t.Context(), id)
	want(t, err, kv.ErrLeaseNotFound)
}

func keepsAlive(t *testing.T, s Leased) {
	id := grant(t, s, forever)
	if ttl, err := s.KeepAliveOnce(t.Context(), id); err != nil || ttl != forever {
		t.Errorf("KeepAliveOnce: %v, %v", ttl, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.KeepAlive(ctx, id) }()
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("KeepAlive after its ctx was canceled: %v", err)
	}
	// KeepAlive must also return when the lease ends, even if ctx is not done.
	brief := grant(t, s, kv.MinLeaseTTL)
	go func() { ended <- s.KeepAlive(t.Context(), brief) }()
	if err := s.Revoke(t.Context(), brief); err != nil {
		t.Error(err)
	}
	want(t, <-ended, kv.ErrLeaseNotFound)
}

func timeToLive(t *testing.T, s Leased) {
	id := grant(t, s, forever)
	var keys []string
	for i := range 50 {
		keys = append(keys, fmt.Sprintf("k%02d", 49-i))
		setOn(t, s, keys[i], id)
	}
	info, err := s.TimeToLive(t.Context(), id)
	if err != nil || info.ID != id || info.TTL != forever || info.Remaining <= 0 || info.Remaining > forever || info.Keys != nil {
		t.Errorf("%+v, %v", info, err)
	}
	slices.Sort(keys)
	if got := keysOf(t, s, id); !slices.Equal(got, keys) {
		t.Errorf("keys %q", got)
	}
}

func badLeases(t *testing.T, s Leased) {
	ctx := t.Context()
	for _, ttl := range []time.Duration{0, -1, time.Second - 1, kv.MaxLongLeaseTTL + 1, math.MaxInt64, math.MinInt64} {
		_, err := s.Grant(ctx, ttl)
		want(t, err, kv.ErrInvalidArgument)
	}
	for _, id := range []kv.LeaseID{-1, math.MinInt64} {
		_, err := s.Grant(ctx, forever, kv.WithLeaseID(id))
		want(t, err, kv.ErrInvalidArgument)
		_, err = s.Set(ctx, "k", nil, kv.WithLease(id))
		want(t, err, kv.ErrInvalidArgument)
	}
	for _, id := range []kv.LeaseID{0, -1, math.MinInt64} {
		want(t, s.Revoke(ctx, id), kv.ErrInvalidArgument)
		want(t, s.KeepAlive(ctx, id), kv.ErrInvalidArgument)
		_, err := s.KeepAliveOnce(ctx, id)
		want(t, err, kv.ErrInvalidArgument)
		_, err = s.TimeToLive(ctx, id)
		want(t, err, kv.ErrInvalidArgument)
	}
	if rev, err := s.Revision(ctx); rev != 1 || err != nil {
		t.Errorf("a refused call changed the revision to %d, %v", rev, err)
	}
	if infos, err := s.Leases(ctx); len(infos) > 0 || err != nil {
		t.Errorf("leases %v, %v", infos, err)
	}
}
