package recipes

import (
	"context"
	"time"

	"github.com/replkv/replkv"
)

// WatchJobs calls handle for each change below "jobs/" after the revision seen, until the watch
// fails or ctx is done. It returns the revision to pass to the next call.
func WatchJobs(ctx context.Context, db replkv.KV, seen replkv.Revision, handle func(replkv.Event)) (replkv.Revision, error) {
	progress := replkv.WithProgress(10 * time.Second) // keeps seen current while no job changes
	for c, err := range db.Watch(ctx, replkv.Prefix("jobs/"), replkv.AfterRevision(seen), progress) {
		if err != nil {
			return seen, err
		}
		for _, e := range c.Events { // all events of one revision
			handle(e)
		}
		seen = c.Revision
	}
	return seen, ctx.Err()
}
