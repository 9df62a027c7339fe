package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"sync"

	"github.com/replkv/replkv/kv"
)

// Reader reads a blob as it was at Open. It has Read, Seek and ReadAt, and needs no Close. After a
// replacement, it goes on for as long as the store's history lasts, and then returns ErrReplaced.
type Reader struct {
	*io.SectionReader
	Info    Info
	version *version
}

// Open returns a Reader, or kv.ErrNotFound. ctx also applies to its reads.
func (b Bucket) Open(ctx context.Context, name string) (*Reader, error) {
	var at kv.Revision
	for item, err := range b.Store.Scan(ctx, kv.Key(b.headKey(name)), kv.ReadAt(&at), kv.Limit(1)) {
		return b.reader(ctx, item, at, err)
	}
	return nil, refused(kv.ErrNotFound)
}

func (b Bucket) reader(ctx context.Context, item kv.Item, at kv.Revision, err error) (*Reader, error) {
	v := &version{ctx: ctx, bucket: b, at: at}
	if v.head, err = b.decode(item, err); err == nil {
		v.tail, err = b.unseal(v.tail)
	}
	if err != nil {
		return nil, err
	}
	return &Reader{io.NewSectionReader(v, 0, v.Size), v.Info, v}, nil
}

// version is a blob as it was at one revision.
type version struct {
	ctx    context.Context
	bucket Bucket
	at     kv.Revision
	head   // with the plain tail

	mu     sync.Mutex
	window []byte // the chunks that were read last
	end    int64  // of window
}

// ReadAt relies on the SectionReader to stay within the blob.
func (v *version) ReadAt(p []byte, offset int64) (n int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for tailAt := v.Size - int64(len(v.tail)); n < len(p) && err == nil; {
		switch at, start := offset+int64(n), v.end-int64(len(v.window)); {
		case at >= tailAt:
			n += copy(p[n:], v.tail[at-tailAt:])
		case at >= start && at < v.end:
			n += copy(p[n:], v.window[at-start:])
		default:
			err = v.load(at, tailAt)
		}
	}
	return n, err
}

// load reads the chunk that has the offset, and the next ones if the reader is sequential. It tries the
// newest state first, so that a reader of an unchanged blob can outlast the history.
func (v *version) load(offset, limit int64) error {
	ahead := int64(chunkBytes)
	if offset == v.end && offset > 0 {
		ahead *= 4
	}
	b := v.bucket
	r := kv.Between(b.chunkKey(v.ID, offset+1), b.chunkKey(v.ID, min(offset+ahead, limit)+1))
	for _, rev := range []kv.Revision{0, v.at} {
		v.window = v.window[:0]
		for item, err := range b.Store.Scan(v.ctx, r, kv.AtLeast(v.at), kv.AtRevision(rev), kv.Limit(maxChunks)) {
			if errors.Is(err, kv.ErrCompacted) {
				break
			}
			if err == nil {
				item.Value, err = b.unseal(item.Value)
			}
			if err != nil {
				return err
			}
			end, _ := strconv.ParseInt(item.Key[len(item.Key)-16:], 16, 64)
			if start := end - int64(len(item.Value)); start > offset {
				return fmt.Errorf("%w: blob %q lacks a chunk", kv.ErrCorrupt, v.Name)
			}
			v.window, v.end, offset = append(v.window, item.Value...), end, end
		}
		if len(v.window) > 0 {
			return nil
		}
	}
	return ErrReplaced
}

// Follow yields the blob's bytes from the position of r on, and waits for more while the blob is growing.
// The loop ends without an error only after the last byte of a finished blob.
func (r *Reader) Follow() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		offset, _ := r.Seek(0, io.SeekCurrent)
		if err := r.version.follow(offset, yield); err != nil {
			yield(nil, err)
		}
	}
}

func (v *version) follow(offset int64, yield func([]byte, error) bool) error {
	found := false
	for c, err := range kv.WatchSnapshot(v.ctx, v.bucket.Store, kv.Key(v.bucket.headKey(v.Name))) {
		if err != nil {
			return err
		}
		for _, e := range c.Events {
			r, err := v.bucket.reader(v.ctx, e.Item, c.Revision, nil)
			if found = err == nil && r.Info.ID == v.ID; !found {
				break
			}
			for offset < r.Size() {
				piece := make([]byte, min(r.Size()-offset, chunkBytes))
				if _, err := r.ReadAt(piece, offset); err != nil || !yield(piece, nil) {
					return err
				}
				offset += int64(len(piece))
			}
			if !r.Info.Growing {
				return nil
			}
		}
		if !found {
			break
		}
	}
	return ErrReplaced
}
