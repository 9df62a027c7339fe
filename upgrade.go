package replkv

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/transport"
)

// Upgrade raises the cluster's format to the newest one that this release knows. That enables the
// features of the format, and cannot be undone: older releases then refuse the data directories and
// new backups, and cannot join. Upgrade does nothing if the cluster already has the format.
//
// Every member, including the non-voters, must confirm that it knows the format. Upgrade returns
// ErrUnsafeChange if a member runs an older release, or has not answered when ctx is done. See
// docs/upgrading.md.
func (db *DB) Upgrade(ctx context.Context) error {
	if err := db.check(ctx); err != nil {
		return db.wrap("Upgrade", OutcomeNotDone, err)
	}
	ctx, cancel := db.deadline(ctx)
	defer cancel()
	err := db.group.Upgrade(ctx, false)
	if err != nil {
		err = db.callError(ctx, "Upgrade", OutcomeOf(err), err)
	}
	db.log.Info("upgrade requested", "by", caller(ctx), "format", db.group.Format(), "error", err)
	return err
}

// needFormat returns nil once the cluster has at least the given format. It waits for a cluster
// that raises its format by itself.
func (db *DB) needFormat(ctx context.Context, format Format) error {
	if format <= command.Format1 || db.group.Format() >= format {
		return nil
	}
	ctx, cancel := db.deadline(ctx)
	defer cancel()
	err := db.group.Upgrade(ctx, true)
	if db.group.Format() >= format {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		err = e.Err // the outcome of the upgrade is not that of the call
	}
	const advice = "%w: the call needs format %d, but the cluster has format %d; once all members run this release, call DB.Upgrade, run \"replkv upgrade\", or restart them with --auto-upgrade"
	needed := fmt.Errorf(advice, ErrUpgradeNeeded, format, db.group.Format())
	switch {
	case err == nil, errors.Is(err, ErrUpgradeNeeded):
		return needed
	case errors.Is(err, ErrUnsafeChange):
		return fmt.Errorf("%w (%v)", needed, err)
	}
	return err
}

// release describes this member's code to the other members.
func (c *Config) release() transport.Release {
	if c.edges.Format1 {
		return transport.Release{}
	}
	return transport.Release{Format: command.NewestFormat, Version: version()}
}
