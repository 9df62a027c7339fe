// Package bridge gives the module etcd access to the parts of a store that are not public. Package
// replkv sets its functions.
package bridge

import (
	"context"
	"log/slog"

	"github.com/replkv/replkv/kv"
)

// Of returns the Store for a *replkv.DB.
var Of func(db any) Store

// Store is an open store.
type Store interface {
	Logger() *slog.Logger
	// LiveBytes returns the size of the files that hold the current state, or 0 after Close. It does
	// not wait for the disk.
	LiveBytes() int64
	// NextLeaseKey returns the lowest key of a lease that is not below from, according to this member's
	// state. It returns "" if there is none.
	NextLeaseKey(ctx context.Context, id kv.LeaseID, from string) (string, error)
	// Events returns the events at a revision that this member has applied, with their previous items. Unlike
	// a watch, it does not count towards Config.MaxWatches.
	Events(ctx context.Context, rev kv.Revision) ([]kv.Event, error)
	// Reclaim removes the compacted history from this member's files, and returns when the space is free.
	Reclaim(ctx context.Context) error
	// Ready returns the verdict as an error if the probe /readyz of DB.HealthHandler fails.
	Ready(ctx context.Context) error
	// Corruption returns the damage or the difference in this member's data, or nil.
	Corruption() error
}

// Found is like replkv.Restore, but takes the data from a Seed. cfg must be a replkv.Config, and the
// result is a replkv.BackupInfo.
var Found func(ctx context.Context, cfg any, s Seed) (any, error)

// Seed is the data for a new cluster, whose items keep their revisions and versions.
type Seed struct {
	Revision kv.Revision // at least that of the newest item
	Leases   []kv.LeaseInfo
	// Items calls fn once for each key, in the order of ModRevision. fn does not keep the value.
	Items func(fn func(kv.Item) error) error
}
