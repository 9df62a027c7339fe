package replkv

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/store"
)

func init() {
	bridge.Of = func(db any) bridge.Store { return bridged{db.(*DB)} }
	bridge.Found = func(ctx context.Context, cfg any, s bridge.Seed) (any, error) { return found(ctx, cfg.(Config), s) }
}

// bridged implements bridge.Store.
type bridged struct{ db *DB }

func (b bridged) Logger() *slog.Logger { return b.db.log }

func (b bridged) LiveBytes() int64 { return b.db.state.MeasuredSize() }

func (b bridged) NextLeaseKey(ctx context.Context, id LeaseID, from string) (string, error) {
	return fromState(ctx, b.db, "TimeToLive", func() (string, error) { return b.db.state.NextLeaseKey(id, from) }, nil)
}

func (b bridged) Events(ctx context.Context, rev Revision) ([]Event, error) {
	one := store.ChangesQuery{After: rev - 1, MaxEvents: 1, Want: func(store.IndexedChange) store.Wanted { return store.WantPrevious }}
	page, err := fromState(ctx, b.db, "Events", func() (store.ChangesPage, error) { return b.db.state.Changes(one) }, nil)
	if err != nil || len(page.Changes) == 0 || page.Changes[0].Revision != rev {
		return nil, err
	}
	return page.Changes[0].Events, nil
}

func (b bridged) Reclaim(ctx context.Context) error {
	if err := b.db.quota.ReclaimNow(ctx); err != nil {
		return b.db.callError(ctx, "Reclaim", OutcomeNotDone, err)
	}
	return nil
}

func (b bridged) Ready(ctx context.Context) error {
	if v, passes := health.Ready(ctx, judged(b)); !passes {
		return errors.New(v.String())
	}
	return nil
}

func (b bridged) Corruption() error { return health.Corruption(judged(b).Facts()) }

func found(ctx context.Context, cfg Config, s bridge.Seed) (BackupInfo, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return BackupInfo{}, fmt.Errorf("replkv: Import: %w", err)
	}
	source, err := datadir.Import(ctx, cfg.dataDir(), s)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("replkv: Import %s: %w", cfg.Dir, err)
	}
	return backupInfo(source)
}
