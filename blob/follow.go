package blob

import (
	"bytes"
	"errors"
	"io"
	"iter"

	"github.com/replkv/replkv/kv"
)

// Follow yields the blob's bytes from the position of r on, and waits for more while the blob is
// growing. If the position is beyond the end, it skips the bytes up to there. It does not move the
// position. Each slice belongs to the caller, and has at most 256 KiB. Slices need not correspond
// to the calls of Append.
//
// The loop ends without an error only after the last byte of a finished blob. An error is the last
// pair. It is ErrReplaced if the blob is replaced or deleted, or expires.
//
// The wait for more bytes outlasts a change of leader or a lost connection, but the read of a chunk
// can fail like a Scan. In that case, Seek to the first byte that you lack, and call Follow again.
func (r *Reader) Follow() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		offset, _ := r.Seek(0, io.SeekCurrent)
		v := r.version
		var h head // the zero head stands for a key that is missing, or holds no blob
		for change, err := range kv.WatchSnapshot(v.ctx, v.keys(), kv.Key(heads+v.Name)) {
			for _, event := range change.Events {
				h, _ = decode(event.Item, nil)
			}
			switch {
			case err != nil:
			case change.Revision < v.Revision:
				continue // a stale read has begun the watch before the version of r
			default:
				v, err = v.next(h, change.Revision)
			}
			for err == nil && offset < h.Size {
				var p piece
				if p, err = v.pieceAt(offset); err == nil && !yield(bytes.Clone(p.data[offset-p.start:]), nil) {
					return
				}
				offset = p.end
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if !h.Growing {
				return
			}
		}
	}
}

// next returns the version of a later head, or ErrReplaced unless that continues v. An import can put
// back an earlier head with the same ID, and the blob can then grow in another way.
func (v *version) next(h head, at kv.Revision) (*version, error) {
	if h.ID != v.ID || h.Size < v.Size {
		return nil, ErrReplaced
	}
	if h.Revision != v.Revision && h.writes != v.writes+1 && v.tail.start > 0 { // the heads in between are unknown
		last, err := v.keys().Get(v.ctx, chunkKey(v.ID, v.tail.start), kv.AtLeast(at), kv.AtRevision(at))
		if errors.Is(err, kv.ErrNotFound) || last.ModRevision > v.at {
			err = ErrReplaced
		}
		if err != nil {
			return nil, err
		}
	}
	next, err := v.newVersion(v.ctx, h, at)
	tail := make([]byte, len(v.tail.data))
	if err == nil {
		_, err = next.ReadAt(tail, v.tail.start)
	}
	if err == nil && !bytes.Equal(tail, v.tail.data) {
		err = ErrReplaced
	}
	return next, err
}
