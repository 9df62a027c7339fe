package kv_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// sweepAfter runs a Build, and calls write between its work on the marks and its sweep.
func sweepAfter(t *testing.T, s kv.KV, write func()) {
	put(t, users(s, byAge), "0", user{})
	put(t, users(s), "0", user{})
	writing := scanAnnouncer{s, func(r kv.Range) {
		if r.Contains(ageFlag+"0") && !r.Contains(ageFlag) {
			write()
		}
	}}
	must(t, users(writing, byAge).Build(t.Context()))
}

// TestSweepBesideABuildThatIgnoresMarks plays the Build of v0.1.0, which has seen the row of a
// marked record before the sweep.
func TestSweepBesideABuildThatIgnoresMarks(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		var list kv.Item
		sweepAfter(t, s, func() {
			put(t, users(s), "0", user{})
			must(t, errOnly(s.Delete(ctx, "_index/users/rows/age/\x00")))
			var err error
			list, err = s.Get(ctx, "_index/users/list")
			must(t, err)
		})
		ready := kv.SetOp(list.Key, bytes.ReplaceAll(list.Value, []byte(`"ready":false`), []byte(`"ready":true`)))
		must(t, errOnly(s.Txn(ctx, kv.Txn{If: []kv.Compare{kv.RevisionIs(list.Key, list.ModRevision)}, Then: []kv.Op{ready}})))
		wantKeys(t, users(s, byAge).Find(ctx, "age", kv.All()), "0")
	})
}

// TestSweepKeepsARecordThatOutlivesItsMark removes a record's TTL and leaves its mark, as v0.1.0
// and a plain Table do.
func TestSweepKeepsARecordThatOutlivesItsMark(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		sweepAfter(t, s, func() {
			put(t, users(s), "0", user{}, kv.TTL(2*time.Second))
			put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "0", user{})
		})
		for errOnly(s.Get(t.Context(), "_index/users/marks/age/0")) == nil {
			time.Sleep(time.Second)
		}
		wantKeys(t, users(s, byAge).Find(t.Context(), "age", kv.All()), "0")
	})
}
