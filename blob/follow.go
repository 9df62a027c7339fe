package blob

import (
	"bytes"
	"io"
	"iter"

	"github.com/replkv/replkv/kv"
)

// Follow yields the blob's bytes from the position of r on, and waits for more while the blob is
// growing. If the position is beyond the end, it skips the bytes up to there. It does not move the
// position. Each slice belongs to the caller, and has at most 256 KiB. Slices need not correspond
// to the calls of Append.
//
// The loop ends without an error only after the last byte of a finished blob. It waits through a
// change of leader or a lost connection. An error is the last pair. It is ErrReplaced if the blob
// is replaced or deleted, or expires, while it is growing. After an error of the store, Seek to
// the first byte that you lack, and call Follow again.
func (r *Reader) Follow() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		offset, _ := r.Seek(0, io.SeekCurrent)
		for r, err := range r.versions {
			for err == nil && offset < r.Size() {
				var p piece
				if p, err = r.version.pieceAt(offset); err == nil && !yield(bytes.Clone(p.data[offset-p.start:]), nil) {
					return
				}
				offset = p.end()
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// versions yields r, and a Reader for each later version of the same blob, until that is finished.
// Its caller must leave the loop at an error.
func (r *Reader) versions(yield func(*Reader, error) bool) {
	if !yield(r, nil) || !r.Info.Growing {
		return
	}
	v := r.version
	var h head // the zero head stands for a key that is missing, or holds no blob
	for change, err := range kv.WatchSnapshot(v.ctx, v.Store, kv.Key(v.headKey(r.Info.Name))) {
		for _, event := range change.Events {
			h, _ = v.decode(event.Item, nil)
		}
		switch {
		case err != nil:
		case change.Revision < v.at:
			continue // a stale read has begun the watch before Open
		case h.ID != v.id || h.Size < r.Size(): // a blob shrinks if an import puts back an earlier head
			err = ErrReplaced
		default:
			r, err = v.newReader(v.ctx, h, change.Revision)
		}
		if !yield(r, err) || !h.Growing {
			return
		}
	}
}
