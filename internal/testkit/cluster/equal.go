package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
)

// CheckEqual restarts members that are down and waits until all members have applied the same
// entry. It then compares their data, their leases, and the hashes of everything that they have
// applied.
func (c *Cluster) CheckEqual() error {
	var dbs []*replkv.DB
	for i, m := range c.Members {
		if m.Out {
			continue
		}
		if m.Down {
			if err := c.Open(i); err != nil {
				return fmt.Errorf("restart member %d: %w", i, err)
			}
		}
		if err := m.DB().Err(); err != nil {
			return fmt.Errorf("member %d has stopped: %w", i, err)
		}
		dbs = append(dbs, m.DB())
	}
	if err := c.Ready(); err != nil {
		return err
	}
	for i, m := range c.Members {
		if kept := Kept(m.FS); len(kept) > 0 && !c.Planted { // the repair must not hide a bug
			return fmt.Errorf("replicas differ: member %d was repaired, and has kept %s", i, kept)
		}
	}
	return Equal(dbs)
}

// Equal compares the members of a cluster, and checks the size that each of them reports. There must
// not be any concurrent writes.
func Equal(dbs []*replkv.DB) error {
	if len(dbs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	for i, db := range dbs {
		if err := db.Ready(ctx); err != nil {
			return fmt.Errorf("member %d did not become ready: %w", i, err)
		}
	}
	if err := sameIndex(dbs); err != nil {
		return err
	}
	if err := sameData(dbs); err != nil {
		return err
	}
	if err := sameLeases(dbs); err != nil {
		return err
	}
	for i, db := range dbs {
		if err := CheckSize(db); err != nil {
			return fmt.Errorf("member %d: %w", i, err)
		}
	}
	return nil
}

// sameData compares all items at one revision.
func sameData(dbs []*replkv.DB) error {
	rev := int64(math.MaxInt64) // the newest revision that all members have; some may already have applied a later lease expiry
	for _, db := range dbs {
		rev = min(rev, int64(db.Status().Revision))
	}
	var first [32]byte
	for i, db := range dbs {
		sum, items, err := hook.Inspect(db).HashAt(rev)
		if err != nil {
			return fmt.Errorf("hash the data of member %d: %w", i, err)
		}
		if i == 0 {
			first = sum
		} else if sum != first {
			return fmt.Errorf("replicas differ: members 0 and %d hold different data (%d items)", i, items)
		}
	}
	return nil
}

// sameLeases waits until all members have applied the same log entry, and compares their leases. It
// cannot rely on the wait in sameIndex, because the leader keeps changing leases on its own.
func sameLeases(dbs []*replkv.DB) error {
	var differ error
	err := Poll(Timeout, func() bool {
		var at uint64
		var first [32]byte
		for i, db := range dbs {
			index, sum, err := hook.Inspect(db).HashLeases()
			if err != nil {
				differ = fmt.Errorf("hash the leases of member %d: %w", i, err)
				return true
			}
			if i == 0 {
				at, first = index, sum
			}
			if index != at {
				return false
			}
			if sum != first {
				differ = fmt.Errorf("replicas differ: members 0 and %d hold different leases at entry %d", i, at)
			}
		}
		return true
	})
	return errors.Join(differ, err)
}

// sameIndex waits until the applied indexes are equal, and compares the hash chains at that index.
func sameIndex(dbs []*replkv.DB) error {
	var differ error
	err := Poll(Timeout, func() bool {
		at, chain := hook.Inspect(dbs[0]).Chain()
		for i, db := range dbs[1:] {
			index, other := hook.Inspect(db).Chain()
			if index != at {
				return false
			}
			if other != chain {
				differ = fmt.Errorf("replicas differ: entry %d had different effects on member %d and member 0", at, i+1)
			}
		}
		return true
	})
	if differ != nil {
		return differ
	}
	if err != nil {
		return fmt.Errorf("the members did not reach the same applied index: %w", err)
	}
	return nil
}
