package queue

import (
	"context"
	"time"

	"github.com/replkv/replkv/kv"
)

// BacklogAge returns how long the oldest job that is due has been waiting for a worker, or 0 if no
// job is due. A job with a delay or a backoff begins to wait when that has passed.
//
// BacklogAge reads two keys, however many jobs there are. It needs a quorum. The result is off by
// the difference between this process's clock and that of the process that has queued the job.
func (q Queue[T]) BacklogAge(ctx context.Context) (time.Duration, error) {
	if err := q.validate(); err != nil {
		return 0, err
	}
	// Unlike a Scan, a Txn is fresh even through a wrapper of the store that adds Local.
	now, err := q.keys().Txn(ctx, kv.Txn{})
	if err != nil {
		return 0, err
	}
	var age time.Duration
	over, _ := delays()
	for _, r := range []kv.Range{kv.Prefix(readyKeys), over} {
		for item, err := range q.keys().Scan(ctx, r, kv.Limit(1), kv.KeysOnly(), kv.AtLeast(now.Revision)) {
			if err != nil {
				return 0, err
			}
			oldest, err := q.parse(item)
			if err != nil {
				return 0, err
			}
			age = max(age, time.Since(oldest.due))
		}
	}
	return age, nil
}
