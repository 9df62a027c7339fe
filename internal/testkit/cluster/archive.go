package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// InMemory returns the configuration of a single member on a new disk in memory.
func InMemory() replkv.Config {
	return hook.WithEdges(replkv.Config{Dir: "data", CacheBytes: 4 << 20}, hook.Edges{FS: disk.NewMem()})
}

// Restored is what a store contains after a restore from an archive.
type Restored struct {
	archive.Restored
	Items  []replkv.Item
	Leases []replkv.LeaseInfo
}

// RestoreArchive restores a point in memory, and reads the new store.
func RestoreArchive(ctx context.Context, from archive.Source) (r Restored, err error) {
	cfg := InMemory()
	if r.Restored, err = replkv.RestoreArchive(ctx, cfg, from); err != nil {
		return r, err
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		return r, fmt.Errorf("open the restored store: %w", err)
	}
	defer func() { err = errors.Join(err, CloseAndCheck(db)) }()
	r.Items, err = localItems(ctx, db)       // before any lease can expire
	if errors.Is(err, replkv.ErrCompacted) { // the first leader has raised the revision meanwhile, which happens once
		r.Items, err = localItems(ctx, db)
	}
	if err != nil {
		return r, err
	}
	r.Leases, err = db.Leases(ctx)
	return r, err
}

func localItems(ctx context.Context, db *replkv.DB) (items []replkv.Item, err error) {
	for item, err := range db.Scan(ctx, replkv.All(), replkv.Local()) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// RestoreArchive writes a point of an archive to member i's disk. The member must be new and down.
func (c *Cluster) RestoreArchive(i int, from archive.Source) error {
	_, err := replkv.RestoreArchive(context.Background(), hook.WithEdges(c.config(i)), from)
	return err
}

// AwaitArchive waits until the archive has everything that the leader has applied.
func (c *Cluster) AwaitArchive() (s archive.Status, err error) {
	err = c.Await(4*c.Timeout(), func() bool {
		leader, ok := c.LeaderNow()
		if ok {
			s = c.DB(leader).Status().Archive
		}
		return ok && s.Uploading && s.Lag == 0
	})
	if err != nil {
		return s, fmt.Errorf("the archive has not caught up: %w: %+v", err, s)
	}
	return s, nil
}
