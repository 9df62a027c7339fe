package offsite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
)

// TestStalledUpload stalls each step of an upload in parts. Put must keep its deadline, and still
// try to abort.
func TestStalledUpload(t *testing.T) {
	refuse := func(req *http.Request) (*http.Response, error) {
		return answer(req, http.StatusServiceUnavailable, "")
	}
	for _, stalled := range []string{http.MethodPut, http.MethodPost} {
		for name, abort := range map[string]transportFunc{"works": accept, "hangs": silence, "is refused": refuse} {
			synctest.Test(t, func(t *testing.T) {
				var aborted []string
				b := stubbed(t, "http://s3.test", func(req *http.Request) (*http.Response, error) {
					switch id := req.URL.Query().Get("uploadId"); {
					case req.Method == http.MethodDelete:
						aborted = append(aborted, req.URL.Path+" "+id)
						return abort(req)
					case req.Method == stalled && id != "":
						return silence(req)
					}
					return accept(req)
				})
				took, err := timed(t, time.Second, b, methods["Put in parts"])
				if !errors.Is(err, context.DeadlineExceeded) || took > 1500*time.Millisecond {
					t.Errorf("%s stalls and the abort %s: Put returned %v after %v, want a timeout within 1.5 s", stalled, name, err, took)
				}
				if want := []string{"/bucket/name 7"}; !slices.Equal(slices.Compact(aborted), want) {
					t.Errorf("%s stalls and the abort %s: aborted %q, want %q", stalled, name, aborted, want)
				}
			})
		}
	}
}

// TestSlowAbort checks that an abort has time while the caller still waits. Otherwise the parts
// would stay in the bucket.
func TestSlowAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var aborted bool
		b := stubbed(t, "http://s3.test", func(req *http.Request) (*http.Response, error) {
			if req.Method == http.MethodDelete {
				time.Sleep(5 * time.Second)
				aborted = req.Context().Err() == nil
			}
			return accept(req)
		})
		broken := errors.New("broken")
		content := io.MultiReader(bytes.NewReader(make([]byte, largeBytes)), iotest.ErrReader(broken))
		if err := b.Put(t.Context(), "name", content, largeBytes); !errors.Is(err, broken) || !aborted {
			t.Errorf("Put returned %v, aborted = %v; want the reader's error and an abort", err, aborted)
		}
	})
}

// TestReaderIsReleased covers a transport that reads the body after RoundTrip has returned, as
// net/http may.
func TestReaderIsReleased(t *testing.T) {
	for _, endpoint := range []string{"http://s3.test", "https://storage.googleapis.com"} {
		for _, size := range []int{1, largeBytes} {
			var body io.Reader
			b := stubbed(t, endpoint, func(req *http.Request) (*http.Response, error) {
				if req.Method != http.MethodPut {
					return accept(req)
				}
				body = req.Body
				return answer(req, http.StatusForbidden, "")
			})
			content := bytes.NewReader(make([]byte, size))
			u := &countedUpload{Reader: content}
			if err := b.Put(t.Context(), "name", u, int64(size)); err == nil {
				t.Fatal("a refused Put succeeded")
			}
			unread := content.Len()
			io.Copy(io.Discard, body)
			if read := unread - content.Len(); read != 0 || u.progress.Load() != 0 {
				t.Errorf("%s, %d bytes: after Put, %d bytes were read and Progress was called %d times, want neither",
					endpoint, size, read, u.progress.Load())
			}
		}
	}
}

// slowReader takes a while for each Read.
type slowReader struct {
	io.Reader
	delay time.Duration
}

func (s slowReader) Read(p []byte) (int, error) {
	time.Sleep(s.delay)
	return s.Reader.Read(p)
}

func TestPutOfSlowContentKeepsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := slowReader{iotest.OneByteReader(bytes.NewReader(make([]byte, 100))), 100 * time.Millisecond}
		took, err := timed(t, time.Second, stubbed(t, "http://s3.test", accept), func(ctx context.Context, b archive.Bucket) error {
			return b.Put(ctx, "name", content, 100)
		})
		if !errors.Is(err, context.DeadlineExceeded) || took > 1100*time.Millisecond {
			t.Errorf("Put returned %v after %v, want a timeout within 1.1 s", err, took)
		}
	})
}

// failsOnce returns an error together with the last byte of its content, and io.EOF afterwards.
type failsOnce struct {
	*bytes.Reader
	err error
}

func (f failsOnce) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	if n > 0 && f.Len() == 0 {
		return n, f.err
	}
	return n, err
}

func TestErrorWithTheLastByteOfAPart(t *testing.T) {
	content := failsOnce{bytes.NewReader(make([]byte, minPartBytes)), errors.New("broken")}
	if err := stubbed(t, "http://s3.test", accept).Put(t.Context(), "name", content, largeBytes); !errors.Is(err, content.err) {
		t.Errorf("Put returned %v, want the reader's error", err)
	}
}
