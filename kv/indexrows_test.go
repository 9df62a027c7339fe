package kv_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// scanMeter is a wrapper that notes the limit of each scan, and the bytes of the keys that it has yielded.
type scanMeter struct {
	kv.KV
	limits []int
	bytes  []int
}

func (s *scanMeter) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return func(yield func(kv.Item, error) bool) {
		s.limits = append(s.limits, o.Limit)
		s.bytes = append(s.bytes, 0)
		for item, err := range s.KV.Scan(ctx, r, opts...) {
			s.bytes[len(s.bytes)-1] += len(item.Key)
			if !yield(item, err) {
				return
			}
		}
	}
}

func longKey(i int) string { return fmt.Sprintf("%04d", i) }

func fillUsers(t *testing.T, s kv.KV, n int, record func(i int) user) {
	t.Helper()
	w := users(s, byTag).BulkWriter(t.Context())
	for i := range n {
		must(t, w.Set(longKey(i), record(i)))
	}
	must(t, w.Flush())
}

func inTeam(int) user { return user{Tags: []string{"team"}} }

func TestFindReadsManyRowsOnlyWhereThatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		c := replkvtest.Client(t, db)
		fillUsers(t, db, 1200, inTeam)
		for _, test := range []struct {
			name  string
			store kv.KV
			limit int
			taken int
			want  []int
		}{
			{"the first record", c, 0, 1, []int{64}},
			{"all records", c, 0, 1200, []int{64, 1024, 1024}},
			{"a limit", c, 300, 300, []int{64, 236}},
			{"an embedded store", db, 0, 130, []int{64, 64, 64}},
		} {
			meter := &scanMeter{KV: test.store}
			n := 0
			for e, err := range users(meter, byTag).Find(t.Context(), "tag", team, kv.Limit(test.limit)) {
				if err != nil || e.Key != longKey(n) {
					t.Fatalf("%s: record %d is %q, %v", test.name, n, e.Key, err)
				}
				n++
				if n == test.taken {
					break
				}
			}
			if n != test.taken || !slices.Equal(meter.limits, test.want) {
				t.Errorf("%s: %d records took scans of %v rows, want %d records and %v", test.name, n, meter.limits, test.taken, test.want)
			}
		}
	})
}

func TestFindHoldsFewLongRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 700
		db := replkvtest.Open(t)
		fillUsers(t, db, records, func(i int) user {
			if i < 100 {
				return inTeam(i)
			}
			return user{Tags: []string{"team" + strings.Repeat("x", 3000)}}
		})
		for i := range 20 { // these records get marks in place of rows
			put(t, users(db), longKey(30*i+100), user{Tags: []string{"team" + strings.Repeat("x", 3000)}})
		}
		meter := &scanMeter{KV: replkvtest.Client(t, db)}
		table := users(meter, byTag)
		must(t, yields(records, table.Find(t.Context(), "tag", kv.All(), kv.Local())))
		if last := meter.limits[len(meter.limits)-1]; last != 64 {
			t.Errorf("the scans ask for %v rows, want 64 once the rows are known to be long", meter.limits)
		}
		page, _, err := table.Page(t.Context(), "tag", kv.All(), "", 1000, kv.Local())
		if err != nil || len(page) != records {
			t.Errorf("the page has %d records, want %d: %v", len(page), records, err)
		}
		if slices.Max(meter.bytes) > 260<<10 {
			t.Errorf("the scans have read %v bytes, want at most 260 KiB each", meter.bytes)
		}
	})
}

func TestFindReadsFewLargeRecordsAfterSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const small, large = 128, 20
		db := replkvtest.Open(t)
		fillUsers(t, db, small+large, func(i int) user {
			if i < small {
				return inTeam(i)
			}
			return user{Email: strings.Repeat("x", 1_000_000), Tags: []string{"team"}}
		})
		before := db.Metrics().Reads
		n := 0
		for _, err := range users(replkvtest.Client(t, db), byTag).Find(t.Context(), "tag", team) {
			must(t, err)
			n++
			if n > small {
				break
			}
		}
		// Beside the records, there are the list and two scans. A member reads one record more than fits into each response.
		if read := int(db.Metrics().Reads-before) - small - 3; read > 4 {
			t.Errorf("the first large record took %d reads of large records, want at most 4", read)
		}
	})
}

func TestUpdateDoesNotDependOnRowsFarAhead(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		fillUsers(t, s, 300, inTeam)
		table := users(s, byTag)
		runs := 0
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			runs++
			for e, err := range table.In(tx).Find("tag", team) {
				if err != nil || e.Key == longKey(100) {
					break
				}
			}
			if runs == 1 {
				must(t, errOnly(table.Delete(t.Context(), longKey(200))))
			}
			return tx.Set("result", nil)
		})))
		if runs != 1 {
			t.Errorf("the Update ran %d times, want once", runs)
		}
	})
}
