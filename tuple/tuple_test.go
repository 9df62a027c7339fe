package tuple_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/tuple"
)

func Example() {
	a, b := tuple.String("ann")+tuple.Int(9), tuple.String("ann")+tuple.Int(10)
	fmt.Println(a < b)
	fmt.Println(tuple.Decode(b))
	// Output:
	// true
	// [ann 10] <nil>
}

// TestBytes protects the keys that programs have stored.
func TestBytes(t *testing.T) {
	for _, c := range [][2]string{
		{tuple.String("a\x00\xff"), "\x02a\x00\xff\xff\x00\x01"},
		{tuple.Int(0), "\x14"},
		{tuple.Int(uint8(255)), "\x15\xff"},
		{tuple.Int(256), "\x16\x01\x00"},
		{tuple.Int(int8(-128)), "\x13\x7f"},
		{tuple.Int(int64(math.MinInt64)), "\x0c\x7f\xff\xff\xff\xff\xff\xff\xff"},
		{tuple.Int(uint64(math.MaxUint64)), "\x1c\xff\xff\xff\xff\xff\xff\xff\xff"},
		{tuple.Time(time.Unix(1, 2).In(time.FixedZone("", 3600))), "\x30\x80\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x02"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}

func encode(elements []any) (key string) {
	for _, e := range elements {
		switch e := e.(type) {
		case string:
			key += tuple.String(e)
		case int64:
			key += tuple.Int(e)
		case uint64:
			key += tuple.Int(e)
		case time.Time:
			key += tuple.Time(e)
		}
	}
	return key
}

func compare(a, b any) int {
	rank := func(e any) int {
		return slices.Index([]string{"string", "int64", "uint64", "time.Time"}, fmt.Sprintf("%T", e))
	}
	if n := cmp.Compare(rank(a), rank(b)); n != 0 {
		return n
	}
	switch a := a.(type) {
	case string:
		return cmp.Compare(a, b.(string))
	case int64:
		return cmp.Compare(a, b.(int64))
	case uint64:
		return cmp.Compare(a, b.(uint64))
	}
	return a.(time.Time).Compare(b.(time.Time))
}

// random favours the values at which the encoding changes its form.
func random(rng *rand.Rand) (elements []any) {
	for range rng.IntN(4) {
		edge := int64(1)<<rng.IntN(64)*(1-2*rng.Int64N(2)) + rng.Int64N(3) - 1
		text := ""
		for range rng.IntN(3) {
			text += []string{"\x00", "\x01", "\x02", "\xff", "a"}[rng.IntN(5)]
		}
		choices := []any{text, text, edge, rng.Int64() >> rng.IntN(64), rng.Uint64() | 1<<63, time.Unix(edge>>20, rng.Int64N(3)*499_999_999), time.Time{}}
		elements = append(elements, choices[rng.IntN(len(choices))])
	}
	return elements
}

func TestOrder(t *testing.T) {
	seed := sweep.Seed()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range sweep.Size(10_000, 1_000_000) {
		common := random(rng)
		a, b := slices.Concat(common, random(rng)), slices.Concat(common, random(rng))
		x, y := encode(a), encode(b)
		if cmp.Compare(x, y) != slices.CompareFunc(a, b, compare) {
			t.Fatalf("seed %d: %#v and %#v sort differently as %q and %q", seed, a, b, x, y)
		}
		if begins := len(a) >= len(b) && slices.CompareFunc(a[:len(b)], b, compare) == 0; begins != strings.HasPrefix(x, y) {
			t.Fatalf("seed %d: %#v begins with %#v: %v, unlike %q and %q", seed, a, b, begins, x, y)
		}
		if got, err := tuple.Decode(x); err != nil || slices.CompareFunc(got, a, compare) != 0 {
			t.Fatalf("seed %d: %#v is decoded as %#v, %v", seed, a, got, err)
		}
	}
}

func TestInvalid(t *testing.T) {
	for _, key := range []string{"plain", "\x02a", "\x02a\x00", "\x02\x00a\x00\x01", "\x15", "\x15\x00", "\x13\xff", "\x14\x13",
		"\x0c\x00\x00\x00\x00\x00\x00\x00\x00", "\x30\x80", "\x30\x80\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff"} {
		if got, err := tuple.Decode(key); err == nil {
			t.Errorf("%q is decoded as %v", key, got)
		}
	}
}
