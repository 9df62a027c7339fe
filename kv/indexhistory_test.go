package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"

	"github.com/replkv/replkv/kv"
)

// largeIndex is a number of rows that Build does not sweep if it has the history.
const largeIndex = 600

func TestBuildFindsOldRowsInTheHistory(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		codec := new(decodeCounter)
		table := users(s, byAge)
		table.Codec = codec
		load(t, users(s, byAge), largeIndex)
		r := rand.New(rand.NewPCG(1, 1))
		for range 5 {
			for range 30 {
				writer := []kv.IndexedTable[user]{users(s), users(s), table}[r.IntN(3)]
				key := fmt.Sprint(r.IntN(12))
				u := user{Age: r.IntN(5)}
				switch r.IntN(4) {
				case 0:
					must(t, errOnly(writer.Delete(ctx, key)))
				case 1:
					put(t, writer, key, u)
				default:
					must(t, errOnly(s.Update(ctx, func(tx *kv.Tx) error {
						if err := writer.In(tx).Set(key, u); err != nil {
							return err
						}
						return writer.In(tx).Delete(fmt.Sprint(20 + u.Age))
					})))
				}
			}
			codec.decoded = 0
			must(t, table.Build(ctx))
			if !isReady(t, s) || codec.decoded > largeIndex/4 {
				t.Fatalf("Build has decoded %d records; the index is ready: %v", codec.decoded, isReady(t, s))
			}
			wantProblems(t, table)
		}
	})
}

// noHistory is a wrapper whose watches call before, and then fail.
type noHistory struct {
	kv.KV
	before func()
}

func (s noHistory) Watch(context.Context, kv.Range, ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	return func(yield func(kv.Change, error) bool) {
		s.before()
		yield(kv.Change{}, kv.ErrCompacted)
	}
}

func TestBuildSweepsAllRowsIfTheHistoryIsIncomplete(t *testing.T) {
	const flag = "_index/users/stale/age/"
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		load(t, users(s, byAge), largeIndex)
		plain := kv.Table[user]{Store: s, Prefix: "users/"}
		for name, prepare := range map[string]func() kv.KV{
			"compacted": func() kv.KV { return noHistory{s, func() {}} },
			"undecodable": func() kv.KV {
				must(t, errOnly(s.Set(ctx, "users/2", []byte("{"))))
				put(t, users(s), "2", user{Age: -1})
				return s
			},
			"only the flag": func() kv.KV {
				put(t, plain, "3", user{})
				must(t, errOnly(s.Delete(ctx, "users/3")))
				must(t, errOnly(s.Set(ctx, flag, nil)))
				return s
			},
			"an import": func() kv.KV { // its last batch has the flag and some records
				item, err := s.Get(ctx, "users/6")
				must(t, err)
				must(t, errOnly(s.Delete(ctx, "users/5")))
				must(t, errOnly(s.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp(flag, nil), kv.SetOp("users/6", item.Value)}})))
				return s
			},
			"a record written twice": func() kv.KV {
				must(t, errOnly(s.Update(ctx, func(tx *kv.Tx) error {
					return errors.Join(users(s, byAge).In(tx).Set("7", user{Age: -100}), users(s).In(tx).Set("7", user{Age: -101}))
				})))
				return s
			},
			"a copy": func() kv.KV {
				must(t, errOnly(s.Delete(ctx, "users/4")))
				must(t, errOnly(s.Set(ctx, flag+"4", []byte(`{"Age":4}`))))
				return s
			},
		} {
			put(t, users(s), "1", user{Age: -len(name)})
			must(t, users(prepare(), byAge).Build(ctx))
			if !isReady(t, s) {
				t.Errorf("%s: the index lags after Build", name)
			}
			wantProblems(t, users(s, byAge))
		}
	})
}

func TestBuildStopsASweepThatCannotEndTheLag(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		load(t, users(s, byAge), largeIndex)
		put(t, users(s), "1", user{Age: -1})
		codec := new(decodeCounter)
		table := users(noHistory{s, func() { put(t, users(s), "2", user{Age: -1}) }}, byAge)
		table.Codec = codec
		must(t, table.Build(t.Context()))
		if codec.decoded > 10 {
			t.Errorf("Build has decoded %d records", codec.decoded)
		}
		wantCleanIndex(t, s)
	})
}
