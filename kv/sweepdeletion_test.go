package kv_test

import (
	"context"
	"crypto/rand"
	"iter"
	"strings"
	"testing"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// scanAnnouncer calls before with the range of each Scan.
type scanAnnouncer struct {
	kv.KV
	before func(kv.Range)
}

func (s scanAnnouncer) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	s.before(r)
	return s.KV.Scan(ctx, r, opts...)
}

// TestSweepNoticesARowThatItCannotJudge deletes the only unreadable record after the sweep has
// passed its obsolete row.
func TestSweepNoticesARowThatItCannotJudge(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		withNewKey := func() kv.IndexedTable[user] {
			cipher, err := encrypt.New(rand.Text() + rand.Text())
			must(t, err)
			return kv.IndexedTable[user]{Store: s, Prefix: "users/", Codec: cipher.Codec(nil), Indexes: []kv.Index[user]{byAge}}
		}
		right, wrong := withNewKey(), withNewKey()
		undeclared := right
		undeclared.Indexes = nil
		put(t, right, "0", user{})
		put(t, undeclared, "0", user{Age: 1, Email: strings.Repeat("x", 64<<10)})
		put(t, right, "0", user{Age: 2})
		remove := func() {
			_, err := right.Delete(t.Context(), "0")
			must(t, err)
		}
		wrong.Store = scanAnnouncer{s, func(r kv.Range) {
			if r.Contains("users/0") {
				remove()
			}
		}}
		must(t, wrong.Build(t.Context()))
		remove()
		must(t, right.Build(t.Context()))
		if n, err := right.Count(t.Context(), "age", kv.All()); n != 0 || err != nil {
			t.Errorf("Count of an empty table is %d: %v", n, err)
		}
		wantProblems(t, right)
	})
}
