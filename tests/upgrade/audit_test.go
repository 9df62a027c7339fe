//go:build full

package upgrade

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// offers is the table of testdata/app.
func offers(db kv.KV) kv.IndexedTable[int] {
	return kv.IndexedTable[int]{Store: db, Prefix: "offers/", Indexes: []kv.Index[int]{
		{Name: "price", Values: func(price int) []string { return []string{fmt.Sprint(price)} }},
	}}
}

func (s *site) collect(items iter.Seq2[kv.Item, error]) contents {
	s.t.Helper()
	c := contents{}
	for item, err := range items {
		s.must(err)
		c[item.Key] = item
	}
	return c
}

// audit checks the calls so far, and each member's data. The traffic may go on.
func (s *site) audit() {
	s.t.Helper()
	l, rev := s.ledger()
	s.must(errors.Join(l.checkWrites(), l.checkEnds(), l.checkLock()))
	for _, m := range s.Members {
		db := s.dial(m.Addr)
		got := s.collect(db.Scan(s.t.Context(), kv.Prefix(""), kv.AtRevision(rev)))
		if err := errors.Join(l.checkContents(got, rev), s.checkIndex(offers(db), rev), db.Close()); err != nil {
			s.t.Fatalf("audit of the contents and index of %s failed: %v", s.runs[m], err)
		}
	}
	for problem, err := range offers(s.db).Verify(s.t.Context()) {
		s.must(err)
		s.t.Fatalf("%s: Verify reports %v", s.name, problem)
	}
}

// checkIndex compares lookups with a scan. Find skips a row that has outlived its record, but Count
// does not.
func (s *site) checkIndex(table kv.IndexedTable[int], rev kv.Revision) error {
	ctx := s.t.Context()
	keys := func(entries iter.Seq2[kv.Entry[int], error]) (keys []string) {
		for e, err := range entries {
			s.must(err)
			keys = append(keys, e.Key)
		}
		slices.Sort(keys)
		return keys
	}
	records := keys(table.Scan(ctx, kv.Prefix(""), kv.AtRevision(rev)))
	found := keys(table.Find(ctx, "price", kv.Prefix(""), kv.AtRevision(rev)))
	rows, err := table.Count(ctx, "price", kv.Prefix(""), kv.AtRevision(rev))
	if err == nil && (!slices.Equal(found, records) || rows != int64(len(records))) {
		return fmt.Errorf("the index has %d rows and finds %d records, which are not the table's %d", rows, len(found), len(records))
	}
	return err
}

// finalAudit waits until all short TTLs are over, and checks what is left. The traffic must have
// ended.
func (s *site) finalAudit() {
	s.t.Helper()
	l, _ := s.ledger()
	var left contents
	s.eventually(func() error {
		left = s.collect(s.db.Scan(s.t.Context(), kv.Prefix("")))
		leases, err := s.db.Leases(s.t.Context())
		if err != nil {
			return err
		}
		return l.checkSurvivors(left, leases, time.Now())
	})
	s.must(left.checkJobs())
	s.audit()
	s.t.Logf("%s: %d calls have left %d keys", s.name, len(l.acks), len(left))
}

// wantExpiryAcross fails if the audits have seen no session or no record that was written before a
// step and expired after it.
func (s *site) wantExpiryAcross(step string, before, after kv.Revision) {
	s.t.Helper()
	l, _ := s.ledger()
	counts := l.expiredAcross(before, after)
	s.t.Logf("%s: written before %s, and ended after it: %v", s.name, step, counts)
	if counts["sessions"] == 0 || counts["offers"] == 0 {
		s.t.Errorf("%s: the traffic does not cover expiry across %s", s.name, step)
	}
}
