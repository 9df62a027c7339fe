package replkvtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
)

// Open returns a single-member store in memory that is ready for use. It is closed when the test
// ends.
func Open(t testing.TB) *replkv.DB {
	t.Helper()
	db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: disk.NewMem(), SegmentBytes: cluster.SegmentBytes}))
	if err != nil {
		t.Fatalf("replkvtest: %v", err)
	}
	t.Cleanup(func() {
		if err := errors.Join(cluster.CheckSize(db), cluster.CloseAndCheck(db)); err != nil {
			t.Errorf("replkvtest: the store: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := db.Ready(ctx); err != nil {
		t.Fatalf("replkvtest: %v", err)
	}
	return db
}
