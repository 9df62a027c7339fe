package recipes

import (
	"context"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// Register keeps a worker's address below "workers/" until ctx is done. If the worker is cut off
// for 15 s, its key is deleted, and Register writes the key again when the store is back. It also
// keeps trying while the store is full or overloaded.
func Register(ctx context.Context, db concurrency.Store, name, addr string) error {
	return concurrency.Run(ctx, db, 15*time.Second, func(s *concurrency.Session) error {
		_, err := db.Set(s.Context(), "workers/"+name, []byte(addr), replkv.WithLease(s.Lease()))
		if err != nil {
			return err
		}
		<-s.Done()
		return s.Err() // Run begins again, unless ctx is done
	})
}
