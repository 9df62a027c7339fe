package blob_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestAppendNeedsAGrowingBlob(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", []byte("x"))), kv.ErrNotFound)
		f.wantRefusal(errOf(f.bucket.Finish(f.ctx, "log")), kv.ErrNotFound)
		created := f.create("log", kv.TTL(time.Minute))
		grown := f.append("log", noise(1, 1_000_000))
		if stat := value(f.bucket.Stat(f.ctx, "log"))(f); stat != grown || grown.ID != created.ID || grown.Lease != created.Lease || !grown.Growing {
			f.Errorf("Create returns %+v, Append %+v, and Stat %+v", created, grown, stat)
		}
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", noise(2, 2<<20))), kv.ErrTooLarge)
		f.wantRefusal(errOf(f.bucket.Finish(f.ctx, "log", kv.IfRevision(created.Revision))), kv.ErrConflict)
		for range 2 {
			if value(f.bucket.Finish(f.ctx, "log"))(f).Growing {
				f.Error("the blob is still growing")
			}
		}
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", []byte("x"))), kv.ErrConflict)
		f.wantBlob("log", noise(1, 1_000_000))
		time.Sleep(61 * time.Second)
		f.wantLeft(0, 0)
	})
}

func TestConcurrentAppendsDoNotInterleave(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		const appenders, lines = 40, 3
		line := func(appender, i int) string { return fmt.Sprintln(appender, i, strings.Repeat("x", 300)) }
		f.create("log")
		var all sync.WaitGroup
		for appender := range appenders {
			all.Go(func() {
				for i := range lines {
					if _, err := f.bucket.Append(f.ctx, "log", []byte(line(appender, i))); err != nil {
						f.Error(err)
					}
				}
			})
		}
		all.Wait()
		next := make([]int, appenders)
		for got := range strings.Lines(string(value(io.ReadAll(f.open("log")))(f))) {
			var appender int
			if _, err := fmt.Sscan(got, &appender); err != nil || got != line(appender, next[appender]) {
				f.Fatalf("unexpected line %q", got)
			}
			next[appender]++
		}
		if !slices.Equal(next, slices.Repeat([]int{lines}, appenders)) {
			f.Errorf("the appenders have %v lines", next)
		}
	})
}

// lostUpdates commits each Update, and loses its answer.
type lostUpdates struct{ kv.KV }

func (s lostUpdates) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	if _, err := s.KV.Update(ctx, fn); err != nil {
		return 0, err
	}
	return 0, errNoAnswer
}

func TestRetryWithARevisionAppendsOnce(t *testing.T) {
	embedded(t, func(f *fixture) {
		condition := kv.IfRevision(f.create("log").Revision)
		deaf := f.bucket
		deaf.Store = lostUpdates{f.db}
		f.wantErr(errOf(deaf.Append(f.ctx, "log", []byte("once"), condition)), kv.ErrOutcomeUnknown)
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", []byte("once"), condition)), kv.ErrConflict)
		f.wantBlob("log", []byte("once"))
	})
}

func TestAppendAfterAnImportOfAnEarlierHead(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		// The chunks of the two branches end at the same offsets, or at different ones.
		for _, pieceBytes := range []int{5000, 7000} {
			f.create("log")
			start, lost, kept := noise(1, 5000), noise(2, 20_000), noise(3, 4*pieceBytes)
			f.append("log", start)
			exported := f.items("")
			for part := range slices.Chunk(lost, 5000) {
				f.append("log", part)
			}
			earlier := f.open("log")

			f.restore(exported)
			want := start
			for part := range slices.Chunk(kept, pieceBytes) {
				f.append("log", part)
				want = slices.Concat(want, part)
				for offset := 0; offset < len(want); offset += 3000 {
					r := f.open("log")
					f.must(errOf(r.Seek(int64(offset), io.SeekStart)))
					f.wantBytes(r, want[offset:])
				}
			}
			f.must(errOf(earlier.Seek(5000, io.SeekStart)))
			f.wantBytes(earlier, lost)
		}
	})
}

func TestDeleteAfterAnImportOfAHeadWithoutChunks(t *testing.T) {
	embedded(t, func(f *fixture) {
		f.create("log")
		exported := f.items("")
		f.append("log", noise(1, 2*tailBytes))
		f.restore(exported)
		f.must(f.bucket.Delete(f.ctx, "log"))
		f.wantLeft(0, 0)
	})
}

func TestAppendStopsAtTheLimitOfChunks(t *testing.T) {
	embedded(t, func(f *fixture) {
		f.create("log")
		f.append("log", noise(1, tailBytes+1))
		heads := f.items("n/")
		heads[0].Value = bytes.Replace(heads[0].Value, []byte(`"chunks":1`), fmt.Append(nil, `"chunks":`, maxChunks-1), 1)
		f.restore(heads)

		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", noise(2, 2*chunkBytes))), kv.ErrTooLarge)
		f.append("log", noise(2, chunkBytes+tailBytes))
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", []byte("x"))), kv.ErrTooLarge)
		f.must(errOf(f.bucket.Finish(f.ctx, "log")))
		f.wantBlob("log", slices.Concat(noise(1, tailBytes+1), noise(2, chunkBytes+tailBytes)))
	})
}
