package main

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

func grant(db *replkv.DB, id replkv.LeaseID, ttl time.Duration) {
	if format == 1 {
		ttl = min(ttl, 30*day)
	}
	must(db.Grant(ctx, ttl, replkv.WithLeaseID(id)))
}

// randomWrites writes a few keys many times, some of them with a lease.
func randomWrites(db *replkv.DB, seed uint64, leases ...replkv.LeaseID) {
	rng := rand.New(rand.NewPCG(seed, 0))
	keys := []string{"k", "k\x00", "k\x00\x00", "k\x00revision\x09", "\xff\xff"}
	for i := range 20 {
		keys = append(keys, fmt.Sprintf("k/%02d", i))
	}
	for i := range 80 {
		key, value := keys[rng.IntN(len(keys))], bytes.Repeat([]byte{byte('a' + i%26)}, []int{0, 3, 300}[rng.IntN(3)])
		switch n := rng.IntN(20); {
		case n < 9:
			must(db.Set(ctx, key, value))
		case n < 13:
			must(db.Set(ctx, key, value, replkv.WithLease(leases[rng.IntN(len(leases))])))
		case n < 16:
			must(db.Delete(ctx, key))
		case n < 17:
			must(db.DeleteRange(ctx, replkv.Between("k/05", "k/09")))
		default:
			must(db.Txn(ctx, replkv.Txn{If: []replkv.Compare{replkv.Exists(key)},
				Then: []replkv.Op{replkv.SetOp("txn", value), replkv.DeleteOp(replkv.Key(key))},
				Else: []replkv.Op{replkv.SetOp("txn", value), replkv.SetOp(key, value)}}))
		}
	}
}

// ttlWrites is set by ttl.go, from format 5 on.
var ttlWrites = func(db *replkv.DB, prefix string) {}

func firstWrites(db *replkv.DB) {
	grant(db, 1, day)
	grant(db, 2, year)
	ttlWrites(db, "first/")
	randomWrites(db, 1, 1, 2)
	check(db.Compact(ctx, must(db.Revision(ctx))-30))
}

func laterWrites(db *replkv.DB) {
	grant(db, 3, year)
	grant(db, 4, day)
	randomWrites(db, 2, 1, 2, 3, 4)
	ttlWrites(db, "later/")
	check(db.Revoke(ctx, 1))
	must(db.Set(ctx, "for a year", []byte("v"), replkv.WithLease(3)))
	check(db.Compact(ctx, must(db.Revision(ctx))-90))
}

// fillLease attaches as many keys to a lease as format 0 allows, and writes 990 entries after that.
func fillLease(db *replkv.DB) {
	grant(db, 1, day)
	for i := range 100 {
		var t replkv.Txn
		for j := range 100 {
			op := replkv.SetOp(fmt.Sprintf("held/%02d%02d", i, j), nil)
			op.Lease = 1
			t.Then = append(t.Then, op)
		}
		must(db.Txn(ctx, t))
	}
	for range 990 {
		must(db.Set(ctx, "counter", nil))
	}
}

func wantTooLarge[T any](_ T, err error) {
	if !errors.Is(err, replkv.ErrTooLarge) {
		log.Panicf("got %v, want ErrTooLarge", err)
	}
}

// meetOldRules makes writes that fail in format 0, and would succeed in later formats.
func meetOldRules(db *replkv.DB) {
	// A range can be compared with a revision for 1,000 entries.
	since := must(db.Revision(ctx)) - 990
	for i := range 20 {
		must(db.Txn(ctx, replkv.Txn{If: []replkv.Compare{replkv.Unchanged(replkv.Prefix("quiet/"), since)},
			Then: []replkv.Op{replkv.SetOp(fmt.Sprint("unchanged/", i), nil)}, Else: []replkv.Op{replkv.SetOp(fmt.Sprint("too old/", i), nil)}}))
	}

	// A full lease has room again only some revisions after it has lost a key.
	wantTooLarge(db.Set(ctx, "first", nil, replkv.WithLease(1)))
	must(db.Delete(ctx, "held/0000"))
	wantTooLarge(db.Set(ctx, "too early", nil, replkv.WithLease(1)))
	for range 160 {
		must(db.Set(ctx, "counter", nil))
	}
	must(db.Set(ctx, "in time", nil, replkv.WithLease(1)))
	check(db.Revoke(ctx, 1))

	// The limit for a response also applies to its first item.
	must(db.Set(ctx, "large", make([]byte, 1<<20)))
	wantTooLarge(db.Txn(ctx, replkv.Txn{Then: []replkv.Op{replkv.GetOp(replkv.Key("large")), replkv.SetOp("read", nil)}}))
}
