package datadir

import (
	"context"
	"errors"
	"io"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// previewBytes limits the state and the entries that Inspect copies into memory.
const previewBytes = 256 << 20

// preview returns the revision that Recover would reach. Only applying the log tells which of its
// writes succeed, and the directory must not change, so preview applies it to a copy in memory. It
// fails if the state is larger than limit.
func (d *stopped) preview(limit int64) (kv.Revision, error) {
	r := d.state.Reader(d.id.cluster)
	defer r.Close()
	s, _, err := store.Restore(stateName, store.Options{FS: disk.NewMem(), CacheBytes: freshCacheBytes}, io.LimitReader(r, limit))
	if err != nil {
		return 0, err
	}
	err = replay(context.Background(), d.log, s, d.last)
	return s.State().Revision, errors.Join(err, s.Close())
}
