package etcd

import (
	"bytes"
	"context"
	"encoding/binary"
	"time"

	"go.etcd.io/etcd/server/v3/lease/leasepb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
)

// snapshotLeases collects the leases of a snapshot on disk. The key of a row is the lease's ID and
// one of the marks below, and its value is the TTL in seconds. The first row of an ID counts.
type snapshotLeases struct{ *sorter }

const (
	leaseListed byte = iota // the member has the lease
	leaseUsed               // a key has the lease, which may have ended since
)

func (l snapshotLeases) add(id replkv.LeaseID, mark byte, ttl int64) error {
	return l.Add(append(binary.BigEndian.AppendUint64(nil, uint64(id)), mark), binary.AppendVarint(nil, ttl))
}

func (l snapshotLeases) list(ctx context.Context, state bridge.Frozen) error {
	for info, err := range state.EachLease(ctx) {
		if err == nil {
			err = l.add(info.ID, leaseListed, int64(info.TTL/time.Second))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write returns the number of leases.
func (l snapshotLeases) write(ctx context.Context, w *boltWriter) (n int, err error) {
	var last []byte
	err = l.Each(func(key, value []byte) error {
		id := key[:8]
		if ctx.Err() != nil || bytes.Equal(id, last) {
			return context.Cause(ctx)
		}
		last = id
		n++
		ttl, _ := binary.Varint(value)
		return w.putMessage(leaseBucket, id, &leasepb.Lease{ID: int64(binary.BigEndian.Uint64(id)), TTL: ttl})
	})
	return n, err
}
