package archiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// unusableError means that an object is missing, damaged or cannot be decrypted, so that retrying
// will not help.
type unusableError struct {
	object *catalog.Object
	err    error
}

func (e *unusableError) Error() string { return fmt.Sprintf("%s: %v", e.object.Name, e.err) }
func (e *unusableError) Unwrap() error { return e.err }

var errNoDecryptionKey = errors.New("cannot be decrypted")

// objectReader reads the decrypted and decompressed content of a base backup or a chunk.
type objectReader struct {
	object     *catalog.Object
	download   *download
	prefetched []byte          // the first bytes of the object, which have been downloaded already
	transfer   *store.Transfer // counts the stored bytes as they are read; may be nil
	plain      io.Reader
	err        error // from decryption or decompression
}

func (b *bucket) open(ctx context.Context, o *catalog.Object) *objectReader {
	return &objectReader{object: o, download: b.get(ctx, o.Name)}
}

func (o *objectReader) Read(p []byte) (n int, err error) {
	if n, err = o.plain.Read(p); err != nil && err != io.EOF {
		o.err = err
	}
	return n, err
}

// read calls fn with the decrypted and decompressed content of o, and closes o. If an error is
// caused by the object itself and not by the connection, it is an *unusableError.
func (b *bucket) read(o *objectReader, fn func(io.Reader) error) (err error) {
	defer o.download.close()
	o.plain = o.transfer.Reader(io.MultiReader(bytes.NewReader(o.prefetched), o.download))
	switch {
	case o.object.Key == catalog.Unencrypted:
	case b.cipher == nil:
		err = fmt.Errorf("%w: no key was given (--identity, or Source.Cipher)", errNoDecryptionKey)
	default:
		if o.plain, err = b.cipher.Decrypt(o.plain); err != nil {
			err = fmt.Errorf("%w: %w", errNoDecryptionKey, err)
		}
	}
	if err == nil {
		o.plain, err = Decompress(o.plain)
		o.err = err
	}
	if err == nil {
		err = fn(o)
	}
	switch failed := o.download.err; {
	case err == nil || errors.As(err, new(*unusableError)):
		return err
	case errors.Is(failed, fs.ErrNotExist):
		err = errors.New("it is missing")
	case failed != nil:
		return failed
	case errors.Is(err, errNoDecryptionKey):
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = fmt.Errorf("%w: it is truncated", kv.ErrCorrupt)
	case o.err != nil:
		err = fmt.Errorf("%w: %w", kv.ErrCorrupt, o.err)
	case !errors.Is(err, kv.ErrCorrupt):
		return err
	}
	return &unusableError{o.object, err}
}

// readEntries reads a chunk. It calls begin after the chunk's header, and then fn with each log
// entry.
func (b *bucket) readEntries(o *objectReader, begin func(*chunkReader) error, fn func(*raft.Log) error) error {
	return b.read(o, func(r io.Reader) error {
		c, err := readChunk(r, o.object)
		if err != nil {
			return err
		}
		if err := begin(c); err != nil {
			return err
		}
		return c.each(fn)
	})
}

// entryReader returns a function that downloads a chunk from this bucket and reads its log entries.
func (b *bucket) entryReader(ctx context.Context) catalog.EntryReader {
	return func(o *catalog.Object, fn func(*raft.Log)) error {
		return b.readEntries(b.open(ctx, o), func(*chunkReader) error { return nil }, func(l *raft.Log) error {
			fn(l)
			return nil
		})
	}
}

// A restore prefetches chunks. Most are small, so its duration depends on how many are requested
// concurrently.
const (
	prefetchObjects = 8
	prefetchBytes   = 1 << 20 // for each object
)

// openWithPrefetch yields the objects in order, while it downloads the first bytes of the next ones
// in the background.
func (b *bucket) openWithPrefetch(ctx context.Context, objects []*catalog.Object) iter.Seq[*objectReader] {
	return func(yield func(*objectReader) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		var queue []chan *objectReader
		defer func() {
			cancel()
			wg.Wait()
			for _, unread := range queue {
				(<-unread).download.close()
			}
		}()
		for len(objects) > 0 || len(queue) > 0 {
			for ; len(objects) > 0 && len(queue) < prefetchObjects; objects = objects[1:] {
				o, done := b.open(ctx, objects[0]), make(chan *objectReader, 1)
				queue = append(queue, done)
				wg.Go(func() {
					o.prefetched = make([]byte, min(o.object.Size, prefetchBytes))
					n, _ := io.ReadFull(o.download, o.prefetched) // the next Read returns the same error
					o.prefetched = o.prefetched[:n]
					done <- o
				})
			}
			o := <-queue[0]
			queue = queue[1:]
			if !yield(o) {
				return
			}
		}
	}
}
