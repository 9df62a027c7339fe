package blob

import (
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
			case h.ID != v.ID || h.Size < v.Size: // a blob shrinks if an import puts back an earlier head
				err = ErrReplaced
			default:
				v, err = v.newVersion(v.ctx, h, change.Revision)
			}
			// The caller may keep each piece, because this loop has its own versions and never goes back.
			for err == nil && offset < h.Size {
				var p piece
				if p, err = v.pieceAt(offset); err == nil && !yield(p.data[offset-p.start:], nil) {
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
