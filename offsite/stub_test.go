package offsite

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/archive"
)

// transportFunc answers requests in this process. It opens no socket, so it works in virtual time.
type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// answer returns a response with a status and a body.
func answer(req *http.Request, status int, body string) (*http.Response, error) {
	return handled(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}).RoundTrip(req)
}

// silence answers nothing until the request is canceled.
func silence(req *http.Request) (*http.Response, error) {
	<-req.Context().Done()
	return nil, req.Context().Err()
}

// accept answers like a server on which every request succeeds. It stores nothing.
func accept(req *http.Request) (*http.Response, error) {
	if req.Body != nil {
		if _, err := io.Copy(io.Discard, req.Body); err != nil {
			return nil, err
		}
	}
	switch query := req.URL.Query(); {
	case query.Has("location"):
		return answer(req, http.StatusOK, "<LocationConstraint>eu-west-1</LocationConstraint>")
	case query.Has("list-type"):
		return answer(req, http.StatusOK, "<ListBucketResult></ListBucketResult>")
	case query.Has("uploads"):
		return answer(req, http.StatusOK, "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>")
	case req.Method == http.MethodPost:
		return answer(req, http.StatusOK, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	case req.Method == http.MethodDelete:
		return answer(req, http.StatusNoContent, "")
	}
	return answer(req, http.StatusOK, "")
}

// stubbed returns a bucket whose requests all go to f.
func stubbed(t *testing.T, endpoint string, f transportFunc) archive.Bucket {
	b, err := S3(S3Options{Bucket: "bucket", Endpoint: endpoint, Region: "eu-west-1", AccessKeyID: "id",
		SecretAccessKey: strings.Repeat("s", 40), Transport: f})
	must(t, err)
	return b
}

// largeBytes is the size of an object with two parts.
const largeBytes = minPartBytes + 1

func putBytes(ctx context.Context, b archive.Bucket, size int) error {
	return b.Put(ctx, "name", strings.NewReader(strings.Repeat("x", size)), int64(size))
}

// methods has a call of each method of a bucket.
var methods = map[string]func(context.Context, archive.Bucket) error{
	"Put":          func(ctx context.Context, b archive.Bucket) error { return putBytes(ctx, b, 1) },
	"Put in parts": func(ctx context.Context, b archive.Bucket) error { return putBytes(ctx, b, largeBytes) },
	"Delete":       func(ctx context.Context, b archive.Bucket) error { return b.Delete(ctx, "name") },
	"Get": func(ctx context.Context, b archive.Bucket) error {
		r, err := b.Get(ctx, "name")
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.ReadAll(r)
		return err
	},
	"List": func(ctx context.Context, b archive.Bucket) error {
		for _, err := range b.List(ctx, "", "") {
			if err != nil {
				return err
			}
		}
		return nil
	},
}

// timed runs a call with a timeout, and returns how long the call took.
func timed(t *testing.T, timeout time.Duration, b archive.Bucket, call func(context.Context, archive.Bucket) error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	began := time.Now()
	err := call(ctx, b)
	return time.Since(began), err
}
