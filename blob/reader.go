package blob

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"

	"github.com/replkv/replkv/kv"
)

// Reader reads a blob as it was at Open. It has Read, Seek, ReadAt and Size, holds up to 1 MiB, and
// needs no Close. Only ReadAt is safe for concurrent use.
//
// A Reader of an unchanged blob works for any length of time. If the blob is replaced or deleted,
// the Reader goes on until the revision of Open leaves the store's history, and then returns
// ErrReplaced. It returns kv.ErrCorrupt if a chunk is missing, and the errors of package encrypt if
// it cannot decrypt one. After an error of the store, such as a timeout, you can read again.
type Reader struct {
	*io.SectionReader
	Info Info

	version *version
}

// Open returns a Reader, or kv.ErrNotFound. It reads no chunk yet. ctx also applies to the Reader's
// calls, so it must last until the last of them.
func (b Bucket) Open(ctx context.Context, name string) (*Reader, error) {
	if err := b.checkName(name); err != nil {
		return nil, err
	}
	var at kv.Revision // Get would not report it
	for item, err := range b.keys().Scan(ctx, kv.Key(heads+name), kv.ReadAt(&at)) {
		h, err := decode(item, err)
		if err != nil {
			return nil, err
		}
		v, err := b.newVersion(ctx, h, at)
		if err != nil {
			return nil, err
		}
		return &Reader{io.NewSectionReader(v, 0, h.Size), h.Info, v}, nil
	}
	return nil, notDone(kv.ErrNotFound)
}

// newVersion takes a head that was current at the revision at.
func (b Bucket) newVersion(ctx context.Context, h head, at kv.Revision) (*version, error) {
	tail, err := b.unseal(h.tail)
	v := &version{
		Bucket: b,
		Info:   h.Info,
		ctx:    ctx,
		at:     at,
		writes: h.writes,
		tail:   piece{h.Size - int64(len(tail)), h.Size, tail},
	}
	if v.tail.start < 0 {
		err = errGap
	}
	return v, err
}

var errGap = refuse(kv.ErrCorrupt, "the blob's chunks do not add up to its size")

// version is the bytes of a blob at one revision.
type version struct {
	Bucket
	Info
	ctx    context.Context
	at     kv.Revision
	writes int64 // of the head
	tail   piece
	// window has the chunks that were read last. It is replaced and never changed, so concurrent
	// calls of ReadAt need not wait for each other's requests.
	window atomic.Value // of []piece
}

// piece is a chunk or a tail, as plain bytes.
type piece struct {
	start, end int64 // offsets in the blob
	data       []byte
}

// ReadAt relies on the SectionReader to stay within the blob.
func (v *version) ReadAt(buf []byte, offset int64) (n int, err error) {
	for n < len(buf) {
		p, err := v.pieceAt(offset)
		if err != nil {
			return n, err
		}
		n += copy(buf[n:], p.data[offset-p.start:])
		offset = p.end
	}
	return n, nil
}

// pieceAt returns the piece that has the byte at offset.
func (v *version) pieceAt(offset int64) (piece, error) {
	if offset >= v.tail.start {
		return v.tail, nil
	}
	sequential := false
	window, _ := v.window.Load().([]piece)
	for _, p := range window {
		if p.start <= offset && offset < p.end {
			return p, nil
		}
		sequential = offset == p.end
	}
	v.window.Store([]piece{}) // otherwise a reader would hold two windows most of the time

	// The newest state comes first, so that a reader of an unchanged blob can outlast the history.
	window, err := v.scan(offset, sequential, 0)
	if err == errGap {
		window, err = v.scan(offset, sequential, v.at)
	}
	if errors.Is(err, kv.ErrCompacted) {
		err = ErrReplaced
	}
	if err != nil {
		return piece{}, err
	}
	v.window.Store(window)
	return window[0], nil
}

// scan returns the chunk that has the byte at offset, and those that follow within a chunk's length,
// or within 1 MiB for a sequential reader. It reads at a revision, or the newest state if that is 0.
func (v *version) scan(offset int64, sequential bool, revision kv.Revision) (window []piece, _ error) {
	ahead := int64(chunkBytes)
	if sequential {
		ahead *= 4
	}
	keys := chunksIn(v.ID, offset, min(offset+ahead, v.tail.start))
	// With a limit, a client needs only one request.
	for item, err := range v.keys().Scan(v.ctx, keys, kv.AtLeast(v.at), kv.AtRevision(revision), kv.Limit(maxChunks)) {
		if err == nil {
			item.Value, err = v.unseal(item.Value)
		}
		if err != nil {
			return nil, err
		}
		end, _ := strconv.ParseInt(item.Key[len(item.Key)-16:], 16, 64)
		start := end - int64(len(item.Value))
		// Only the first chunk after a Seek may begin before offset. A chunk that is newer than the
		// version belongs to another one, which has branched off from an imported head.
		if start > offset || start < offset && sequential || end <= offset || item.ModRevision > v.at {
			return nil, errGap
		}
		window = append(window, piece{start, end, item.Value})
		offset = end
		sequential = true
	}
	if window == nil {
		return nil, errGap
	}
	return window, nil
}
