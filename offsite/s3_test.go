package offsite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// TestS3 runs everything that needs a server, because the server takes seconds to start.
func TestS3(t *testing.T) {
	s := newServer(t)
	t.Run("bucket", func(t *testing.T) {
		must(t, s.bucket("check-other").Put(t.Context(), "a", strings.NewReader("not in the prefix check"), 1))
		must(t, membucket.Check(t.Context(), s.bucket("/check/"), 2*minPartBytes+1))
	})
	t.Run("pages", func(t *testing.T) { testPages(t, s) })
	t.Run("errors", func(t *testing.T) {
		for want, change := range map[string]func(*S3Options){
			"NoSuchBucket":          func(o *S3Options) { o.Bucket = "missing" },
			"SignatureDoesNotMatch": func(o *S3Options) { o.SecretAccessKey = "wrong" },
		} {
			o := s.options
			change(&o)
			b, err := S3(o)
			must(t, err)
			if _, err := replkv.ListArchive(t.Context(), b); err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
	t.Run("site", func(t *testing.T) { testLossOfSite(t, s) })
}

// testPages lists more objects than fit into one response.
func testPages(t *testing.T, s *server) {
	const writers, each = 11, 92
	b := s.bucket("pages")
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				if err := b.Put(t.Context(), fmt.Sprintf("%02d/%02d", w, i), strings.NewReader(""), 0); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	n := 1
	for o, err := range b.List(t.Context(), "", "00/00") {
		if want := fmt.Sprintf("%02d/%02d", n/each, n%each); err != nil || o.Name != want {
			t.Fatalf("got %q and the error %v, want %s", o.Name, err, want)
		}
		n++
	}
	if n != writers*each {
		t.Errorf("the listing has ended at object %d of %d", n, writers*each)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, last = range b.List(ctx, "", "") {
		cancel()
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("a listing that was cut short has ended with %v", last)
	}
}
