package replkv

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/internal/upkeep/health"
)

// These are the jobs of startJobs that need arguments, or a step after their end.

func (db *DB) logOutages(ctx context.Context) {
	health.LogOutages(ctx, judged{db}, db.cfg.ElectionTimeout, db.log)
}

func (db *DB) checkRaft(ctx context.Context) {
	db.failing.Retry(ctx, "Close may never return", db.node.CheckFutures)
}

func (db *DB) runKeeper(ctx context.Context) {
	defer db.keeper.Wait()
	if err := db.keeper.Run(ctx); err != nil {
		db.fatal(err)
	}
}

func (db *DB) deliverEvents(ctx context.Context) {
	db.events.queue.Run(ctx)
	if f := db.cfg.Events.Stopped; f != nil {
		f(db.cause())
	}
}

func (db *DB) takeSnapshots(ctx context.Context) { db.fsm.log.Run(ctx, db.failing, db.fsm.take) }

func (db *DB) lockOut(ctx context.Context) { db.gate.Run(ctx, db.audit) }

func (db *DB) rereadRefused(ctx context.Context) {
	db.gate.Reread(ctx, func(err error) { db.failing.Report("could not read the refused credentials", err) })
}

func (db *DB) serve(ctx context.Context) {
	err := db.server.Serve(db.listener)
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) && ctx.Err() == nil {
		db.fatal(fmt.Errorf("serve peers: %w", err))
	}
}
