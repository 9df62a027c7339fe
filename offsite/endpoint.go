package offsite

import (
	"cmp"
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// An endpoint of Amazon has two names, and neither works everywhere. The plain name has no IPv6
// address, and the private DNS of a VPC endpoint may not cover the dual-stack name. So a bucket
// that is given the plain name keeps the first of the two with which it can list.

// plainHeadStart is how long the plain name is tried alone.
const plainHeadStart = time.Second

// isPlainAmazon reports whether minio would replace the endpoint with its dual-stack name.
func isPlainAmazon(endpoint url.URL) bool {
	return s3utils.IsAmazonEndpoint(endpoint) && !strings.Contains(endpoint.Host, "dualstack.") &&
		!s3utils.IsAmazonFIPSEndpoint(endpoint) && !s3utils.IsAmazonPrivateLinkEndpoint(endpoint)
}

// prepare returns the client for a call, once there are valid credentials.
func (b *s3Bucket) prepare(ctx context.Context) (*minio.Client, error) {
	if err := b.role.refresh(ctx); err != nil {
		return nil, err
	}
	if b.plain == nil {
		return b.client, nil
	}
	if chosen := b.chosen.Load(); chosen != nil {
		return chosen, nil
	}
	return b.chooseName(ctx), nil
}

// chooseName tries both names. If neither works, the result is only for this call.
func (b *s3Bucket) chooseName(ctx context.Context) *minio.Client {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	try := func(c *minio.Client) (refused bool) {
		err := b.probe(ctx, c)
		if err == nil {
			b.chosen.CompareAndSwap(nil, c)
			cancel()
		}
		return minio.ToErrorResponse(err).Code != ""
	}
	var plainRefused bool
	plainDone := make(chan struct{})
	go func() {
		defer close(plainDone)
		plainRefused = try(b.plain)
	}()
	headStart := plainHeadStart
	if deadline, ok := ctx.Deadline(); ok {
		headStart = min(headStart, time.Until(deadline)/4) // two more requests may follow
	}
	select {
	case <-plainDone:
	case <-time.After(headStart):
	}
	dualStackRefused := ctx.Err() == nil && try(b.client)
	<-plainDone
	if dualStackRefused && !plainRefused { // the server's error says more than the network's
		return cmp.Or(b.chosen.Load(), b.client)
	}
	return cmp.Or(b.chosen.Load(), b.plain)
}

// probe returns nil if c can list the archive.
func (b *s3Bucket) probe(ctx context.Context, c *minio.Client) error {
	opts := minio.ListObjectsOptions{Prefix: b.prefix, Recursive: true, MaxKeys: 1, FetchOwner: new(false)}
	for o := range c.ListObjectsIter(ctx, b.bucket, opts) {
		return o.Err
	}
	return ctx.Err() // minio ends a canceled listing without an error
}
