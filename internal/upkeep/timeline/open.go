package timeline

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

	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// unusableError means that an object is of no use, however often it is read.
type unusableError struct {
	object *catalog.Object
	err    error
}

func (e *unusableError) Error() string { return fmt.Sprintf("%s: %v", e.object.Name, e.err) }
func (e *unusableError) Unwrap() error { return e.err }

var errNoKey = errors.New("cannot be decrypted")

// opened is an object that is being read.
type opened struct {
	object   *catalog.Object
	download *download
	ahead    []byte // its beginning, which has been downloaded already
	plain    io.Reader
	err      error // of decryption
}

func (b *bucket) open(ctx context.Context, o *catalog.Object) *opened {
	return &opened{object: o, download: b.get(ctx, o.Name)}
}

func (o *opened) Read(p []byte) (n int, err error) {
	if n, err = o.plain.Read(p); err != nil && err != io.EOF {
		o.err = err
	}
	return n, err
}

// read calls fn with the plain text of o, and closes it. If the object is to blame for an error, that is an
// *unusableError.
func (b *bucket) read(o *opened, fn func(io.Reader) error) (err error) {
	defer o.download.close()
	o.plain = io.MultiReader(bytes.NewReader(o.ahead), o.download)
	switch {
	case o.object.Key == catalog.NoKey:
	case b.cipher == nil:
		err = fmt.Errorf("%w: no key was given (--identity, or Source.Cipher)", errNoKey)
	default:
		if o.plain, err = b.cipher.Decrypt(o.plain); err != nil {
			err = fmt.Errorf("%w: %w", errNoKey, err)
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
	case errors.Is(err, errNoKey):
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = fmt.Errorf("%w: it is truncated", kv.ErrCorrupt)
	case o.err != nil:
		err = fmt.Errorf("%w: %w", kv.ErrCorrupt, o.err)
	case !errors.Is(err, kv.ErrCorrupt):
		return err
	}
	return &unusableError{o.object, err}
}

// readEntries reads a chunk. It calls begin, and then fn with each entry.
func (b *bucket) readEntries(o *opened, begin func(*chunkReader) error, fn func(*raft.Log) error) error {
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

// entries returns an entryReader.
func (b *bucket) entries(ctx context.Context) catalog.EntryReader {
	return func(o *catalog.Object, fn func(*raft.Log)) error {
		return b.readEntries(b.open(ctx, o), func(*chunkReader) error { return nil }, func(l *raft.Log) error {
			fn(l)
			return nil
		})
	}
}

// Most chunks are small, so the time for a restore depends on how many are requested at once.
const (
	aheadObjects = 8
	aheadBytes   = 1 << 20 // of each
)

// openAhead opens the objects one after another, and downloads the beginnings of the next ones meanwhile.
func (b *bucket) openAhead(ctx context.Context, objects []*catalog.Object) iter.Seq[*opened] {
	return func(yield func(*opened) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		var queue []chan *opened
		defer func() {
			cancel()
			wg.Wait()
			for _, unread := range queue {
				(<-unread).download.close()
			}
		}()
		for len(objects) > 0 || len(queue) > 0 {
			for ; len(objects) > 0 && len(queue) < aheadObjects; objects = objects[1:] {
				o, done := b.open(ctx, objects[0]), make(chan *opened, 1)
				queue = append(queue, done)
				wg.Go(func() {
					o.ahead = make([]byte, min(o.object.Size, aheadBytes))
					n, _ := io.ReadFull(o.download, o.ahead) // the next Read returns the same error
					o.ahead = o.ahead[:n]
					done <- o
				})
			}
			o := <-queue[0]
			if queue = queue[1:]; !yield(o) {
				return
			}
		}
	}
}
