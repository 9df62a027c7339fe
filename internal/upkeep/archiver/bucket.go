package archiver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// A call to the bucket is canceled if it makes no progress for the stall timeout. The timeout
// doubles after each such cancellation, because a slow link may need long for one part of an
// upload. A quick upload resets it.
const (
	initialStallTimeout  = 10 * time.Second
	maxTimeoutDoublings  = 3
	largeUploadBytes     = 1 << 20
	baseTimeoutDoublings = 3 // see bucket.extraDoublings
)

// bucket wraps an archive.Bucket. It cancels calls that stall, and adds the object's name to
// errors.
type bucket struct {
	inner  archive.Bucket
	cipher archive.Cipher // may be nil
	// extraDoublings is how many more times the stall timeout is doubled for a large upload. It is
	// set for base backups, which are sent in larger parts than chunks.
	extraDoublings   int32
	timeoutDoublings atomic.Int32
	listings         atomic.Int64 // how many have succeeded
}

// bucketCall is one request to a bucket, with a timer that cancels it if it stalls.
type bucketCall struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	stall  wait.Stall
}

// begin starts the stall timer of a request that uploads about size bytes.
func (b *bucket) begin(ctx context.Context, size int64) *bucketCall {
	doublings := b.timeoutDoublings.Load()
	c, timeout := new(bucketCall), initialStallTimeout<<doublings
	if size >= largeUploadBytes {
		timeout <<= b.extraDoublings
	}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.stall = wait.CancelOnStall(func(cause error) {
		b.timeoutDoublings.CompareAndSwap(doublings, min(doublings+1, maxTimeoutDoublings))
		c.cancel(cause)
	}, timeout, fmt.Errorf("no progress for %v", timeout))
	return c
}

// end stops the request's stall timer, and wraps err with the operation and the object's name.
func (c *bucketCall) end(verb, name string, err error) error {
	if err != nil && c.ctx.Err() != nil {
		err = context.Cause(c.ctx)
	}
	c.stall.Stop()
	c.cancel(nil)
	if err != nil {
		return fmt.Errorf("%s %s: %w", verb, name, err)
	}
	return nil
}

// progressWriter writes to the pipe that Bucket.Put reads. The stall timer runs only while a Write
// is blocked, so that a slow producer does not count as a stalled bucket.
type progressWriter struct {
	io.Writer
	call *bucketCall
}

func (w progressWriter) Write(p []byte) (int, error) {
	w.call.stall.Progress()
	defer w.call.stall.Stop()
	return w.Writer.Write(p)
}

// progressReader is the body of a Bucket.Put. It implements archive.Upload, so that the bucket can
// reset the stall timer.
type progressReader struct {
	io.Reader
	call *bucketCall
}

func (u progressReader) Progress() { u.call.stall.Progress() }

var errUploadEndedEarly = errors.New("the upload has ended early")

// put uploads the output of the function write as the named object. size is an estimate.
func (b *bucket) put(ctx context.Context, name string, size int64, write func(io.Writer) error) error {
	c := b.begin(ctx, size)
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := errUploadEndedEarly // the result if a failure of the raft log ends the goroutine early
		defer func() {
			c.stall.Progress()
			w.CloseWithError(err)
			written <- err
		}()
		buffered := bufio.NewWriterSize(progressWriter{w, c}, int(min(size+1, bufferBytes)))
		if failed := write(buffered); failed != nil {
			err = failed
			return
		}
		err = buffered.Flush()
	}()
	began := time.Now()
	err := b.inner.Put(c.ctx, name, progressReader{r, c}, size)
	if err == nil && time.Since(began) < initialStallTimeout/2 {
		b.timeoutDoublings.Store(0)
	}
	r.CloseWithError(errUploadEndedEarly)
	if failed := <-written; failed != nil && (err == nil || !errors.Is(failed, errUploadEndedEarly)) {
		err = failed
	}
	return c.end("put", name, err)
}

func (b *bucket) putBytes(ctx context.Context, name string, content []byte) error {
	return b.put(ctx, name, int64(len(content)), func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// encrypt calls write with a writer that encrypts to w, if there is a cipher.
func (b *bucket) encrypt(w io.Writer, write func(io.Writer) error) error {
	if b.cipher == nil {
		return write(w)
	}
	plain, err := b.cipher.Encrypt(w)
	if err != nil {
		return fmt.Errorf("encrypt: %w", err)
	}
	if err := write(plain); err != nil {
		return err
	}
	return plain.Close()
}

// errStopListing is returned by the callback of bucket.list to end the listing early, without an
// error.
var errStopListing = errors.New("enough")

// list calls fn with each object until it returns an error. fn must not take long.
func (b *bucket) list(ctx context.Context, prefix, after string, fn func(archive.Object) error) (err error) {
	c := b.begin(ctx, 0)
	for o, failed := range b.inner.List(c.ctx, prefix, after) {
		if err = failed; err == nil {
			err = fn(o)
		}
		if err != nil {
			break
		}
		c.stall.Progress()
	}
	switch err {
	case errStopListing:
		err = nil
	case nil:
		err = c.ctx.Err() // some buckets end a canceled listing without an error
	}
	if err == nil {
		b.listings.Add(1)
	}
	return c.end("list", "/"+prefix, err)
}

func (b *bucket) delete(ctx context.Context, name string) error {
	c := b.begin(ctx, 0)
	return c.end("delete", name, b.inner.Delete(c.ctx, name))
}

// getAttempts is how often a download is attempted at one offset before it fails.
const getAttempts = 5

// download reads an object from the bucket. After an error, it requests the object again and
// resumes at the same offset.
type download struct {
	ctx  context.Context
	b    *bucket
	name string

	call   *bucketCall
	r      io.ReadCloser
	offset int64
	err    error // the final error, once no more attempts are made
}

func (b *bucket) get(ctx context.Context, name string) *download {
	return &download{ctx: ctx, b: b, name: name}
}

func (d *download) Read(p []byte) (int, error) {
	for attempt := 1; d.err == nil; attempt++ {
		n, err := d.read(p)
		d.offset += int64(n)
		if err == nil || err == io.EOF {
			return n, err
		}
		err = d.end(err)
		switch {
		case n > 0:
			return n, nil
		case attempt == getAttempts || d.ctx.Err() != nil || errors.Is(err, fs.ErrNotExist):
			d.err = err
		default:
			wait.Pause(d.ctx, nil, 100*time.Millisecond<<attempt)
		}
	}
	return 0, d.err
}

func (d *download) read(p []byte) (int, error) {
	if d.call == nil {
		d.call = d.b.begin(d.ctx, 0)
		r, err := d.b.inner.Get(d.call.ctx, d.name)
		if err != nil {
			return 0, err
		}
		d.r = r
		left := d.offset
		if s, ok := r.(io.Seeker); ok && left > 0 {
			if _, err := s.Seek(left, io.SeekStart); err != nil {
				return 0, fmt.Errorf("seek to byte %d: %w", d.offset, err)
			}
			left = 0
		}
		for ; left > 0; left -= bufferBytes {
			d.call.stall.Progress()
			if _, err := io.CopyN(io.Discard, r, min(left, bufferBytes)); err != nil {
				return 0, fmt.Errorf("skip to byte %d: %w", d.offset, err)
			}
		}
	}
	if err := d.call.ctx.Err(); err != nil {
		return 0, err
	}
	d.call.stall.Progress()
	defer d.call.stall.Stop() // time that the caller spends between reads is not a stall
	return d.r.Read(p)
}

func (d *download) end(err error) error {
	if d.r != nil {
		d.r.Close()
	}
	if d.call != nil {
		err = d.call.end("get", d.name, err)
	}
	d.call, d.r = nil, nil
	return err
}

func (d *download) close() { d.end(nil) }

func putOwnerRecord(ctx context.Context, b *bucket, c *catalog.OwnerRecord) error {
	content, err := c.Encode()
	if err != nil {
		return err
	}
	return b.putBytes(ctx, c.Name, content)
}
