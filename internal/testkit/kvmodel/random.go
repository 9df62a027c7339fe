package kvmodel

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv/kv"
)

// Keys contains keys that a careless encoding would confuse. Some are prefixes of others, and some
// contain zero bytes or bytes that look like lengths.
var Keys = []string{"a", "a\x00", "a\x00\x00", "ab", "b", "b\x09", "\x00", "\x00\x00", "\x09", "\xff", "\xff\xff",
	"b\x00\x00\x00\x00\x00\x00\x00\x01\x09", "key-1", "key-2", "key-3", "key", "k"}

// RandomKey returns one of Keys.
func RandomKey(rng *rand.Rand) string { return Keys[rng.IntN(len(Keys))] }

// RandomRange returns a random range. More than half of the time, it contains a single key.
func RandomRange(rng *rand.Rand) kv.Range {
	a, b := RandomKey(rng), RandomKey(rng)
	switch n := rng.IntN(10); {
	case n < 6:
		return kv.Key(a)
	case n == 6:
		return kv.From(a)
	}
	return kv.Between(min(a, b), max(a, b))
}

// RandomTxn returns a random transaction, which is usually valid. Some of its comparisons are true
// in m. depth must be 1.
func RandomTxn(rng *rand.Rand, m *Model, depth int) *kv.Txn {
	t := &kv.Txn{}
	for range rng.IntN(3) {
		c := kv.Compare{Range: RandomRange(rng), Target: kv.Target(1 + rng.IntN(6)), Is: kv.Relation(1 + rng.IntN(4)), Number: rng.Int64N(4)}
		key, _, _ := c.Range.Bounds()
		if it, ok := m.At(key, m.Rev); ok && rng.IntN(2) == 0 { // otherwise, too few comparisons would be true
			c.Value = it.Value
			switch c.Target {
			case kv.TargetVersion:
				c.Number = it.Version
			case kv.TargetCreateRevision:
				c.Number = int64(it.CreateRevision)
			case kv.TargetModRevision:
				c.Number = int64(it.ModRevision)
			}
		}
		if c.Target == kv.TargetUnchanged {
			c.Is, c.Number = kv.Equal, max(1, int64(m.Rev)-rng.Int64N(8))
		}
		t.If = append(t.If, c)
	}
	t.Then, t.Else = randomBranch(rng, m, depth), randomBranch(rng, m, depth)
	return t
}

func randomBranch(rng *rand.Rand, m *Model, depth int) (ops []kv.Op) {
	for range rng.IntN(4) {
		r := RandomRange(rng)
		key, _, _ := r.Bounds()
		var op kv.Op
		switch n := rng.IntN(10); {
		case n < 5:
			op = kv.SetOp(key, fmt.Appendf(nil, "t%d", rng.IntN(1000)))
			switch rng.IntN(8) {
			case 0:
				op = kv.AddOp(key, RandomDelta(rng))
			case 1, 2, 3:
				op.Value = RandomNumber(rng)
			}
			op.ReturnPrev = rng.IntN(3) == 0
			switch rng.IntN(8) {
			case 0, 1:
				op.Lease = RandomLease(rng)
			case 2:
				op.TTL = RandomTTL(rng)
			case 3: // the lease of another key; the same transaction may delete that key
				other, _ := m.At(RandomKey(rng), m.Rev)
				op.Lease = other.Lease
			}
			op.KeepLease = rng.IntN(4) == 0
		case n < 7:
			op = kv.GetOp(r)
			op.Limit, op.Reverse, op.KeysOnly, op.CountOnly = rng.IntN(3), rng.IntN(2) == 0, rng.IntN(4) == 0, rng.IntN(4) == 0
		case n < 9 || depth == 3:
			op = kv.DeleteOp(r)
			op.ReturnPrev = rng.IntN(2) == 0
		default:
			op = kv.TxnOp(*RandomTxn(rng, m, depth+1))
		}
		ops = append(ops, op)
	}
	return ops
}

// RandomDelta returns a number to add. It is often so large that the sum overflows.
func RandomDelta(rng *rand.Rand) int64 {
	return []int64{math.MinInt64, math.MaxInt64, 0, 1, -1, rng.Int64N(2000) - 1000, int64(rng.Uint64())}[rng.IntN(7)]
}

// RandomNumber returns a value that an add accepts, or sometimes one that only resembles it.
func RandomNumber(rng *rand.Rand) []byte {
	return fmt.Appendf(nil, []string{"%d", "%d", "%d", "%d", "%d", "%+d", "%02d", "%d0"}[rng.IntN(8)], RandomDelta(rng))
}

// RandomTTL returns a TTL that is too long to expire during a test.
func RandomTTL(rng *rand.Rand) time.Duration { return time.Duration(100+rng.IntN(5)) * time.Hour }

// RandomLease returns a lease ID from 1 to 4. There may be no such lease.
func RandomLease(rng *rand.Rand) kv.LeaseID { return kv.LeaseID(1 + rng.IntN(4)) }
