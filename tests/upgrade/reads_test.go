//go:build full

package upgrade

import (
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// readWithCombinedOptions makes each read with AtLeast and a second option.
func (e *expiring) readWithCombinedOptions() {
	t := e.op.t
	ctx := t.Context()
	key := e.item.Key
	written := kv.AtLeast(e.item.ModRevision)
	for _, other := range []kv.ReadOption{kv.Local(), kv.MaxStaleness(time.Minute)} {
		_, err := e.db.Get(ctx, key, written, other)
		e.op.must(err)
		_, err = e.db.Backup(ctx, io.Discard, written, other)
		e.op.must(err)
		if rev, err := e.db.Revision(ctx, written, other); rev < e.item.ModRevision || err != nil {
			t.Errorf("Revision is %d, want at least %d: %v", rev, e.item.ModRevision, err)
		}
		if n, err := e.db.Count(ctx, kv.Key(key), written, other); n != 1 || err != nil {
			t.Errorf("Count is %d, want 1: %v", n, err)
		}
		found := 0
		for _, err := range e.db.Scan(ctx, kv.Key(key), written, other) {
			e.op.must(err)
			found++
		}
		if found != 1 {
			t.Errorf("Scan has found %d keys, want 1", found)
		}
	}
}

// TestFindThroughLastRelease reads through a member of the last release. The answers must stay
// right while records change, and Local must work without a quorum.
func TestFindThroughLastRelease(t *testing.T) {
	const records = 100
	op := newOperator(t)
	op.startMembers()
	ctx := t.Context()
	db := op.dial(op.endpoints[0])
	table := kv.IndexedTable[string]{Store: db, Prefix: "t/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
	version := 0
	overwrite := func() {
		version++
		w := table.BulkWriter(ctx)
		for i := range records {
			must(t, w.Set(fmt.Sprint(i), fmt.Sprint("all ", version)))
		}
		must(t, w.Flush())
	}
	check := func(read string, entries iter.Seq2[kv.Entry[string], error], afterFirst func()) {
		want := fmt.Sprint("all ", version)
		found := 0
		for e, err := range entries {
			if err != nil || e.Value != want {
				t.Fatalf("%s yielded %+v, %v; want the value %q", read, e, err, want)
			}
			if found++; found == 1 {
				afterFirst()
			}
		}
		if found != records {
			t.Errorf("%s found %d records, want %d", read, found, records)
		}
	}
	wrapped := table
	wrapped.Store = struct{ kv.KV }{db}
	all := kv.Key("all")
	readLocally := func(afterFirst func()) {
		check("Find with Local", table.Find(ctx, "word", all, kv.Local()), afterFirst)
		check("Find with Local through a wrapper", wrapped.Find(ctx, "word", all, kv.Local()), afterFirst)
		must(t, db.View(ctx, func(tx *kv.ReadTx) error {
			check("Find in a View", table.At(tx).Find("word", all), afterFirst)
			return nil
		}, kv.Local()))
	}

	overwrite()
	check("Find", table.Find(ctx, "word", all), overwrite)
	check("Find through a wrapper", wrapped.Find(ctx, "word", all), overwrite)
	readLocally(overwrite)
	op.members[1].Kill()
	op.members[2].Kill()
	readLocally(func() {})
}
