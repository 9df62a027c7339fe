package offsite

import (
	"context"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// An upload in parts that has failed must be aborted, or its parts stay in the bucket. minio does
// that itself, but it ignores the caller's context and retries for up to a minute. So
// deferredAborts answers minio's request without sending it, and Put aborts the upload afterwards.

const (
	// abortTimeout limits an abort while the caller still waits.
	abortTimeout = time.Minute
	// abortGrace is how long an abort may go on after the caller's context is done. It is enough
	// for a new connection and one request, and adds little to a deadline.
	abortGrace = 500 * time.Millisecond
)

// failedUpload receives the ID of the upload that minio wants to abort.
type failedUpload struct{ id string }

type failedUploadKey struct{}

// recordIn returns a context whose requests to abort an upload are only recorded in u.
func (u *failedUpload) recordIn(ctx context.Context) context.Context {
	return context.WithValue(ctx, failedUploadKey{}, u)
}

// deferredAborts is the transport that fills in a failedUpload.
type deferredAborts struct{ http.RoundTripper }

func (d deferredAborts) RoundTrip(req *http.Request) (*http.Response, error) {
	u, ok := req.Context().Value(failedUploadKey{}).(*failedUpload)
	if !ok || req.Method != http.MethodDelete {
		return d.RoundTripper.RoundTrip(req)
	}
	u.id = req.URL.Query().Get("uploadId")
	return &http.Response{StatusCode: http.StatusNoContent, Header: http.Header{}, Body: http.NoBody, Request: req}, nil
}

// abort asks the server to delete the parts of an upload. It returns no error, because the upload's
// own error matters more.
func (b *s3Bucket) abort(caller context.Context, client *minio.Client, name, uploadID string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(caller), abortTimeout)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		minio.Core{Client: client}.AbortMultipartUpload(ctx, b.bucket, b.prefix+name, uploadID)
	}()
	select {
	case <-done:
		return
	case <-caller.Done():
	}
	grace := time.AfterFunc(abortGrace, cancel)
	defer grace.Stop()
	<-done
}
