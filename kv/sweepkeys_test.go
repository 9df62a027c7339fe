package kv_test

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// TestSweepWaitsForTheRightKey lets a process with a wrong key call Build while a record has an
// obsolete row.
func TestSweepWaitsForTheRightKey(t *testing.T) {
	type table = kv.IndexedTable[user]
	for name, change := range map[string]func(t *testing.T, right, undeclared table){
		"too large for a copy": func(t *testing.T, right, undeclared table) {
			put(t, undeclared, "0", user{Age: 1, Email: strings.Repeat("x", 64<<10)})
			put(t, right, "0", user{Age: 2})
		},
		"created again": func(t *testing.T, right, undeclared table) {
			put(t, undeclared, "0", user{Age: 1, Email: strings.Repeat("x", 64<<10)})
			_, err := right.Delete(t.Context(), "0")
			must(t, err)
			put(t, right, "0", user{Age: 2})
		},
		"the copy cannot be decrypted": func(t *testing.T, right, undeclared table) {
			put(t, right, "1", user{Age: 2})
			_, err := undeclared.Delete(t.Context(), "0")
			must(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				withNewKey := func() table {
					cipher, err := encrypt.New(rand.Text() + rand.Text())
					must(t, err)
					return table{Store: s, Prefix: "users/", Codec: cipher.Codec(nil), Indexes: []kv.Index[user]{byAge}}
				}
				right, wrong := withNewKey(), withNewKey()
				undeclared := right
				undeclared.Indexes = nil
				put(t, right, "0", user{})
				change(t, right, undeclared)
				for i, builder := range []table{wrong, right} {
					must(t, builder.Build(t.Context()))
					if n, err := right.Count(t.Context(), "age", kv.All()); n != 1 || err != nil {
						t.Errorf("Count is %d after Build %d, want 1: %v", n, i, err)
					}
					if n, err := s.Count(t.Context(), kv.Prefix("_index/users/stale/")); (n > 0) != (i == 0) || err != nil {
						t.Errorf("%d notes are left after Build %d: %v", n, i, err)
					}
					wantProblems(t, right)
				}
			})
		})
	}
}
