//go:build full

package upgrade

import (
	"io"
	"time"

	"github.com/replkv/replkv/kv"
)

// readWithCombinedOptions makes each read with AtLeast and a second option, which members before v0.7.0 refuse.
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
