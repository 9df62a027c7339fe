package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/wait"
)

// The layers are what applications use above the KV. Their keys begin with layersPrefix, and they
// judge those themselves.
const layersPrefix = "app/"

// Layers returns the names of their workloads. They must precede "watch" in Config.Names, because
// they write while they settle.
func Layers() []string { return []string{"margin", "mirror", "queue"} }

// settleTime is how long a layer may take to settle on a cluster without faults.
func (r *Load) settleTime() time.Duration { return 30*time.Second + 20*r.cfg.ElectionTimeout }

// await fails the run unless try succeeds within the time to settle.
func (r *Load) await(ctx context.Context, try func() error) {
	for end := time.Now().Add(r.settleTime()); ; wait.Pause(ctx, nil, 200*time.Millisecond) {
		if err := try(); err == nil {
			return
		} else if time.Now().After(end) {
			r.fail("%v after the faults: %v", r.settleTime(), err)
			return
		}
	}
}

// awaitExpiry waits until no key with the prefix has a lease, so that no revision follows.
func (r *Load) awaitExpiry(ctx context.Context, prefix string) {
	r.await(ctx, func() error {
		for item, err := range r.firstUp().Scan(ctx, replkv.Prefix(prefix), replkv.KeysOnly()) {
			if err != nil || item.Lease != 0 {
				return fmt.Errorf("%q has not expired: %v", item.Key, err)
			}
		}
		return nil
	})
}
