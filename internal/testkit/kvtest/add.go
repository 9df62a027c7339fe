package kvtest

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// plain hides the method Add, so that kv.Add has to use a transaction.
type plain struct{ kv.KV }

// wantSum adds, and checks the sum and the stored value. It returns the item.
func wantSum(t *testing.T, s kv.KV, key string, delta, sum int64, opts ...kv.SetOption) kv.Item {
	t.Helper()
	if got, err := kv.Add(t.Context(), s, key, delta, opts...); err != nil || got != sum {
		t.Fatalf("Add %d to %q: %d, %v; want %d", delta, key, got, err, sum)
	}
	it, err := s.Get(t.Context(), key)
	if err != nil || string(it.Value) != fmt.Sprint(sum) {
		t.Fatalf("Get %q: %q, %v; want %d", key, it.Value, err, sum)
	}
	return it
}

func adds(t *testing.T, s kv.KV) {
	if _, ok := s.(kv.Adder); !ok {
		t.Fatalf("%T is not an Adder", s)
	}
	wantSum(t, s, "n", 5, 5)
	wantSum(t, s, "n", -7, -2)
	wantSum(t, plain{s}, "n", 2, 0)
	if it := wantSum(t, s, "n", 0, 0); it.CreateRevision != 2 || it.ModRevision != 5 || it.Version != 4 {
		t.Errorf("after four adds: %+v", it)
	}
	var seen []string
	for c, err := range s.Watch(t.Context(), kv.Key("n"), kv.FromRevision(2), kv.OnlyPuts()) {
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range c.Events {
			seen = append(seen, string(e.Item.Value))
		}
		if c.Revision == 5 {
			break
		}
	}
	if got := strings.Join(seen, " "); got != "5 -2 0 0" {
		t.Errorf("the watch saw %s", got)
	}
	set(t, s, "n", "41")
	wantSum(t, s, "n", 1, 42)
	if _, err := s.Delete(t.Context(), "n"); err != nil {
		t.Fatal(err)
	}
	wantSum(t, s, "n", math.MinInt64, math.MinInt64)
	wantSum(t, s, "n", math.MaxInt64, -1)
	wantSum(t, kv.Sub(s, "sub/"), "n", math.MaxInt64, math.MaxInt64)
	wantSum(t, kv.Sub(plain{s}, "sub/"), "n", -math.MaxInt64, 0)
	wantSum(t, s, "sub/n", 3, 3)
}

func addRefused(t *testing.T, s kv.KV) {
	refused := func(sentinel error, key string, delta int64, opts ...kv.SetOption) {
		t.Helper()
		before, _ := s.Revision(t.Context())
		for _, s := range []kv.KV{s, plain{s}} {
			sum, err := kv.Add(t.Context(), s, key, delta, opts...)
			want(t, err, sentinel)
			if after, _ := s.Revision(t.Context()); sum != 0 || after != before {
				t.Errorf("sum %d, and revision %d after %d", sum, after, before)
			}
		}
	}
	for _, value := range []string{"", "x", "-", "-0", "+1", "01", " 1", "1\n", "1.0", "1e3", "0x1", "1_000", "9223372036854775808",
		"-9223372036854775809", strings.Repeat("1", 5000)} {
		set(t, s, "n", value)
		refused(kv.ErrNotInteger, "n", 1)
	}
	for _, c := range [][2]int64{{math.MaxInt64, 1}, {1, math.MaxInt64}, {math.MinInt64, -1}, {-1, math.MinInt64}, {math.MinInt64, math.MinInt64}} {
		set(t, s, "n", fmt.Sprint(c[0]))
		refused(kv.ErrOverflow, "n", c[1])
	}
	refused(kv.ErrInvalidArgument, "", 1)
	for _, opt := range []kv.SetOption{kv.IfAbsent(), kv.ReturnPrevTo(new(kv.Item)), kv.TTL(time.Millisecond), kv.WithLease(-1)} {
		refused(kv.ErrInvalidArgument, "new", 1, opt)
	}
	_, err := kv.Add(t.Context(), s, strings.Repeat("k", MaxKeyBytes+1), 1)
	want(t, err, kv.ErrTooLarge)
}

func addInTxn(t *testing.T, s kv.KV) {
	set(t, s, "a", "10")
	before := set(t, s, "text", "x")
	take := kv.AddOp("a", -3)
	take.ReturnPrev = true
	res := txn(t, s, kv.Txn{If: []kv.Compare{kv.Exists("a")}, Then: []kv.Op{take, kv.GetOp(kv.Key("a")), kv.TxnOp(kv.Txn{Then: []kv.Op{kv.AddOp("b", -3)}})},
		Else: []kv.Op{kv.AddOp("text", 1)}})
	if r := res.Results; res.Revision != before+1 || len(r) != 3 || r[0].Sum != 7 || len(r[0].Items) != 1 || string(r[0].Items[0].Value) != "10" ||
		string(r[1].Items[0].Value) != "7" || r[2].Txn.Results[0].Sum != -3 {
		t.Errorf("Txn = %+v, want revision %d and 3 results: sum 7 with previous value 10, value 7, nested sum -3",
			res, before+1)
	}
	for _, c := range []struct {
		op   kv.Op
		want error
	}{
		{kv.AddOp("text", 1), kv.ErrNotInteger},
		{kv.AddOp("b", math.MinInt64), kv.ErrOverflow},
		{kv.AddOp("a", 1), kv.ErrInvalidArgument},
		{kv.SetOp("a", nil), kv.ErrInvalidArgument},
		{kv.DeleteOp(kv.All()), kv.ErrInvalidArgument},
		{kv.Op{Kind: kv.OpAdd, Range: kv.Prefix("b")}, kv.ErrInvalidArgument},
	} {
		_, err := s.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.AddOp("a", 100), c.op}})
		want(t, err, c.want)
	}
	if it := wantSum(t, s, "a", 1, 8); it.ModRevision != before+2 {
		t.Errorf("a transaction that failed had an effect: %+v", it)
	}
}

// addConcurrently checks that each of many callers gets a sum of its own.
func addConcurrently(t *testing.T, s kv.KV) {
	const callers, each = 16, 10
	sums := make([]int64, callers*each)
	var wg sync.WaitGroup
	for mine := range slices.Chunk(sums, each) {
		wg.Go(func() {
			for i := range mine {
				var err error
				if mine[i], err = kv.Add(t.Context(), s, "n", 1); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	slices.Sort(sums)
	for i, sum := range sums {
		if sum != int64(i+1) {
			t.Fatalf("the sums are %v", sums)
		}
	}
}

func addLeases(t *testing.T, s Leased) {
	a, b := grant(t, s, forever), grant(t, s, forever)
	for i, through := range []kv.KV{s, plain{s}} {
		leased := fmt.Sprint("leased", i)
		timed := fmt.Sprint("timed", i)
		lasting := fmt.Sprint("lasting", i)
		wantSum(t, through, lasting, 1, 1)
		wantSum(t, through, leased, 1, 1, kv.WithLease(a))
		own := wantSum(t, through, timed, 1, 1, kv.TTL(forever)).Lease
		for key, lease := range map[string]kv.LeaseID{lasting: 0, leased: a, timed: own} {
			for n, opts := range [][]kv.SetOption{nil, {kv.WithLease(b)}, {kv.TTL(2 * forever)}} {
				if it := wantSum(t, through, key, 1, int64(n+2), opts...); it.Lease != lease {
					t.Errorf("%s has lease %d, want %d", key, it.Lease, lease)
				}
			}
		}
		if info, err := s.TimeToLive(t.Context(), own); err != nil || info.TTL != forever {
			t.Errorf("the key's own lease: %+v, %v", info, err)
		}
	}
	if err := s.Revoke(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	_, err := kv.Add(t.Context(), s, "leased0", 1, kv.WithLease(a))
	want(t, err, kv.ErrLeaseNotFound)
	wantSum(t, s, "leased0", 1, 1)
}
