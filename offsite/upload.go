package offsite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/replkv/replkv/archive"
)

// S3 accepts 10,000 parts of at least 5 MiB. One part is in memory, and one request is enough for a
// chunk.
const (
	minPartBytes = 6 << 20
	plannedParts = 9000 // leaves space for an estimate that is too low
)

func (b *s3Bucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	content := &borrowedReader{ctx: ctx, r: r}
	defer content.release()
	body, length, err := bufferIfSmall(content, size)
	if err != nil {
		return err
	}
	client, err := b.prepare(ctx)
	if err != nil {
		return err
	}
	opts := minio.PutObjectOptions{
		PartSize: uint64(max(minPartBytes, size/plannedParts)),
		// With a checksum, a server refuses bytes that have changed on the way. Buckets with Object
		// Lock demand one. minio sends a large object to Google in one request, and cannot know its
		// checksum beforehand. The store reads it back.
		SendContentMd5:       length >= 0 || !s3utils.IsGoogleEndpoint(*client.EndpointURL()),
		DisableContentSha256: true,
		Progress:             progress{content},
	}
	var failed failedUpload
	_, err = client.PutObject(failed.recordIn(ctx), b.bucket, b.prefix+name, body, length, opts)
	b.keepName(client, err)
	if failed.id != "" {
		b.abort(ctx, client, name, failed.id)
	}
	return b.explain(err)
}

// bufferIfSmall returns the content of r, and its length if it fits in one part. Otherwise the
// length is -1.
func bufferIfSmall(r io.Reader, estimate int64) (body io.Reader, length int64, err error) {
	if estimate >= minPartBytes {
		return strictReader{r}, -1, nil
	}
	head := bytes.NewBuffer(make([]byte, 0, max(estimate, 0)+estimate/64+4*bytes.MinRead))
	n, err := head.ReadFrom(io.LimitReader(r, minPartBytes))
	if err != nil {
		return nil, 0, err
	}
	if n < minPartBytes {
		return bytes.NewReader(head.Bytes()), n, nil // it can seek, so minio can retry
	}
	return strictReader{io.MultiReader(head, r)}, -1, nil
}

// borrowedReader guards the reader of a Put, because net/http may still read a request's body after
// the request has ended.
type borrowedReader struct {
	ctx context.Context

	mu sync.Mutex // is held during each call of r, so that release waits for that call
	r  io.Reader  // nil after release
	// failed is the first error of r. io.ReadFull drops an error that comes with the last byte of a
	// part.
	failed error
}

func (b *borrowedReader) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.r == nil {
		return 0, errors.New("the upload has ended")
	}
	if err := b.ctx.Err(); err != nil { // minio does not check the context while it fills a part
		return 0, err
	}
	if b.failed != nil {
		return 0, b.failed
	}
	n, err := b.r.Read(p)
	if err != io.EOF {
		b.failed = err
	}
	return n, err
}

func (b *borrowedReader) Progress() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u, ok := b.r.(archive.Upload); ok {
		u.Progress()
	}
}

func (b *borrowedReader) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.r = nil
}

// progress is read by minio whenever it has sent some bytes.
type progress struct{ archive.Upload }

func (p progress) Read(sent []byte) (int, error) {
	p.Progress()
	return len(sent), nil
}

// strictReader wraps errors, because minio takes io.ErrUnexpectedEOF for the end of an object.
type strictReader struct{ r io.Reader }

func (s strictReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("read the content: %w", err)
	}
	return n, err
}
