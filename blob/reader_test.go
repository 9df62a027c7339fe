package blob_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
)

func TestReaderKeepsTheContractsOfPackageIO(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 3*tailBytes+10)
		f.create("log")
		for part := range slices.Chunk(data, tailBytes+1) {
			f.append("log", part)
		}
		f.must(iotest.TestReader(f.open("log"), data))
	})
}

func TestConcurrentReadAt(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		data := noise(1, 6*chunkBytes+100)
		f.put("file", data)
		r := f.open("file")
		var readers sync.WaitGroup
		for _, start := range []int64{0, 1, chunkBytes - 1, chunkBytes, 5*chunkBytes + 7, 6 * chunkBytes} {
			readers.Go(func() { f.wantBytes(io.NewSectionReader(r, start, r.Size()-start), data[start:]) })
		}
		readers.Wait()
	})
}

// scanLog notes how many items each Scan has yielded, and fails the next one on request.
type scanLog struct {
	kv.KV
	items []int
	fail  error
}

func (s *scanLog) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		s.items = append(s.items, 0)
		for item, err := range s.KV.Scan(ctx, r, opts...) {
			if s.fail != nil {
				err, s.fail = s.fail, nil
			}
			s.items[len(s.items)-1]++
			if !yield(item, err) {
				return
			}
		}
	}
}

func TestOnlyASequentialReaderReadsAhead(t *testing.T) {
	embedded(t, func(f *fixture) {
		f.put("file", noise(1, 10*chunkBytes))
		log := &scanLog{KV: f.db}
		f.bucket.Store = log
		r := f.open("file")
		f.must(errOf(r.ReadAt(make([]byte, 10), 7*chunkBytes+5)))
		f.must(errOf(io.ReadAll(r)))
		if want := []int{1, 1, 1, 4, 4, 1}; !slices.Equal(log.items, want) {
			f.Errorf("the scans have read %v items, want %v", log.items, want)
		}
	})
}

func TestReaderGoesOnAfterAnErrorOfTheStore(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes)
		f.put("file", data)
		log := &scanLog{KV: f.db}
		f.bucket.Store = log
		r := f.open("file")
		f.must(errOf(r.Read(make([]byte, 10))))
		log.fail = kv.ErrNoLeader
		got, err := io.ReadAll(r)
		f.wantErr(err, kv.ErrNoLeader)
		f.wantBytes(io.MultiReader(bytes.NewReader(got), r), data[10:])
	})
}

func TestReaderNeedsTheHistoryOnlyAfterAChange(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes)
		f.put("file", data)
		unchanged := f.open("file")
		f.put("other", nil)
		f.compact()
		f.wantBytes(unchanged, data)

		inTime, tooLate := f.open("file"), f.open("file")
		f.must(f.bucket.Delete(f.ctx, "file"))
		f.wantBytes(inTime, data)
		f.compact()
		_, err := io.ReadAll(tooLate)
		f.wantErr(err, blob.ErrReplaced)
		f.wantErr(err, kv.ErrConflict)
	})
}

func TestDamagedChunksAreReported(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 4*chunkBytes)
		for _, damage := range []func(kv.Item) error{
			func(chunk kv.Item) error { return errOf(f.db.Delete(f.ctx, chunk.Key)) },
			func(chunk kv.Item) error { return errOf(f.db.Set(f.ctx, chunk.Key, chunk.Value[1:])) },
			func(chunk kv.Item) error { return errOf(f.db.Set(f.ctx, chunk.Key, append(chunk.Value, 0))) },
		} {
			for i := 1; i < 4; i++ {
				f.put("file", data)
				f.must(damage(f.items("c/")[i]))
				got, err := io.ReadAll(f.open("file"))
				if f.wantErr(err, kv.ErrCorrupt); !bytes.HasPrefix(data, got) {
					f.Errorf("with a damaged chunk %d, the reader has returned wrong bytes", i)
				}
			}
		}
		for _, size := range []int{-1, 3} {
			f.must(errOf(f.db.Set(f.ctx, "files/n/file", fmt.Appendf(nil, `{"chunked":false,"id":"A","size":%d}`+"\ntail", size))))
			f.wantErr(errOf(f.bucket.Open(f.ctx, "file")), kv.ErrCorrupt)
		}
	})
}
