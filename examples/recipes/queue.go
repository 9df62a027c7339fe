package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/queue"
)

func shipments(db concurrency.Store) queue.Queue[string] {
	return queue.Queue[string]{Store: db, Prefix: "shipments/"}
}

// Order saves an order together with the job that ships it. If the same order is placed again within a
// day, it is not shipped again.
//
// If a write is refused, neither the order nor its job is saved, and Order returns the error. If the worker's Update is
// refused, the job runs again later, including book. After ErrQuota, that attempt does not count toward the queue's
// MaxAttempts.
func Order(ctx context.Context, db concurrency.Store, order, goods string) error {
	_, err := db.Update(ctx, func(tx *replkv.Tx) error {
		_, err := shipments(db).EnqueueIn(tx, order, queue.Dedup(order, 24*time.Hour))
		return errors.Join(err, tx.Set("orders/"+order, []byte(goods)))
	})
	return err
}

// Ship ships orders until ctx is done, and saves the number of each parcel. book may be called again
// for the same job, and can recognize that by id.
func Ship(ctx context.Context, db concurrency.Store, book func(ctx context.Context, id, order string) (parcel string, err error)) error {
	return shipments(db).Work(ctx, 8, func(ctx context.Context, job *queue.Job[string]) error {
		parcel, err := book(ctx, job.ID, job.Value)
		if err != nil {
			return err // the job runs again later
		}
		_, err = db.Update(ctx, func(tx *replkv.Tx) error {
			return errors.Join(job.Finish(tx), tx.Set("parcels/"+job.Value, []byte(parcel)))
		})
		return err
	})
}
