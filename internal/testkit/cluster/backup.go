package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// CheckBackup takes a backup of member i, restores it as a single member, and checks that the new
// store has the same items.
func (c *Cluster) CheckBackup(i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	var b bytes.Buffer
	info, err := c.DB(i).Backup(ctx, &b)
	if err != nil {
		return fmt.Errorf("back up member %d: %w", i, err)
	}
	want, items, err := hook.Inspect(c.DB(i)).HashAt(int64(info.Revision))
	if err != nil {
		return err
	}
	cfg := hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: disk.NewMem()})
	if _, err := replkv.Restore(ctx, cfg, &b); err != nil {
		return fmt.Errorf("restore the backup of member %d: %w", i, err)
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		return fmt.Errorf("open the restored backup of member %d: %w", i, err)
	}
	return errors.Join(sameAs(ctx, db, want, items), CheckSize(db), CloseAndCheck(db))
}

// sameAs compares a store that has just been restored with the items in the backup.
func sameAs(ctx context.Context, db *replkv.DB, want [32]byte, items int) error {
	if err := db.Ready(ctx); err != nil {
		return fmt.Errorf("the restored store did not become ready: %w", err)
	}
	// Compare at the revision at which the new cluster was bootstrapped. Keys may have been deleted since,
	// because their leases expired.
	got, n, err := hook.Inspect(db).HashAt(int64(db.Status().CompactedRevision))
	if err == nil && got != want {
		err = fmt.Errorf("the restored store has %d items, but the backup has %d", n, items)
	}
	return err
}
