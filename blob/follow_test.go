package blob_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// follow runs Follow in the background. The result waits for its end, and checks what it has yielded.
func (f *fixture) follow(r *blob.Reader) (want func(data []byte, err error)) {
	var got []byte
	ended := make(chan error, 1)
	go func() {
		var last error
		for piece, err := range r.Follow() {
			got = append(got, piece...)
			clear(piece) // it belongs to the caller
			last = err
		}
		ended <- last
	}()
	synctest.Wait()
	return func(data []byte, want error) {
		f.Helper()
		select {
		case err := <-ended:
			if !errors.Is(err, want) || !bytes.Equal(got, data) {
				f.Errorf("Follow has yielded %d bytes and %v, want %d bytes and %v", len(got), err, len(data), want)
			}
		case <-time.After(time.Hour):
			f.Fatal("Follow does not end")
		}
	}
}

func TestFollowBeginsAtThePosition(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		data := noise(1, chunkBytes+3*tailBytes)
		f.create("log")
		f.append("log", data[:100])
		followers := map[int]func([]byte, error){}
		for _, position := range []int{0, 50, 100, 2 * tailBytes, len(data), len(data) + 1} {
			r := f.open("log")
			f.must(errOf(r.Seek(int64(position), io.SeekStart)))
			followers[position] = f.follow(r)
		}
		for _, part := range [][]byte{data[100:200], nil, data[200 : chunkBytes+tailBytes], data[chunkBytes+tailBytes:]} {
			f.append("log", part)
		}
		f.must(errOf(f.bucket.Finish(f.ctx, "log")))
		f.must(f.bucket.Delete(f.ctx, "log")) // the followers find the chunks in the history
		for position, want := range followers {
			want(data[min(position, len(data)):], nil)
		}
	})
}

func TestFollowLeavesTheReaderAsItIs(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, chunkBytes+10)
		f.put("file", data)
		r := f.open("file")
		for range r.Follow() {
			break
		}
		f.follow(r)(data, nil)
		f.wantBytes(r, data)
	})
}

func TestFollowReportsEveryOtherEnd(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		var exported []kv.Item
		var cancel context.CancelFunc
		for _, c := range []struct {
			end  func()
			want error
		}{
			{func() { f.must(f.bucket.Delete(f.ctx, "log")) }, blob.ErrReplaced},
			{func() { f.put("log", []byte("first, and more")) }, blob.ErrReplaced},
			{func() { f.must(errOf(f.withKeys(newKey).Create(f.ctx, "log"))) }, blob.ErrReplaced},
			{func() { time.Sleep(time.Minute) }, blob.ErrReplaced},
			{func() { f.restore(exported) }, blob.ErrReplaced},
			{func() { cancel() }, context.Canceled},
			{func() { f.must(errOf(f.withKeys(newKey+","+oldKey+",plain").Append(f.ctx, "log", []byte("x")))) }, encrypt.ErrWrongKey},
		} {
			f.create("log", kv.TTL(time.Minute))
			exported = f.items("n/")
			f.append("log", []byte("first"))
			var ctx context.Context
			ctx, cancel = context.WithCancel(f.ctx)
			want := f.follow(value(f.bucket.Open(ctx, "log"))(f))
			time.Sleep(time.Second)
			c.end()
			want([]byte("first"), c.want)
			cancel()
		}
	})
}

func TestFollowOfABlobThatIsAlreadyGone(t *testing.T) {
	embedded(t, func(f *fixture) {
		f.create("log")
		r := f.open("log")
		f.must(f.bucket.Delete(f.ctx, "log"))
		f.follow(r)(nil, blob.ErrReplaced)
	})
}

func TestFollowOutlastsFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		f := newFixture(t, c.DB(1))
		f.create("log")
		var followers []func([]byte, error)
		for _, store := range []kv.KV{c.DB(1), c.DB(2), c.Client(0, 1, 2)} {
			followers = append(followers, f.follow(value(blob.Bucket{Store: store, Prefix: f.prefix}.Open(f.ctx, "log"))(f)))
		}
		var data []byte
		for i, fault := range []func(){
			func() { c.Partition([]int{0, 1}, []int{2}) },
			f.compact,
			c.Heal,
			func() { c.Crash(0) },
			f.compact,
		} {
			fault()
			for _, size := range []int{2 * tailBytes, 10} {
				f.append("log", noise(byte(i), size))
				data = slices.Concat(data, noise(byte(i), size))
			}
		}
		f.must(errOf(f.bucket.Finish(f.ctx, "log")))
		for _, want := range followers {
			want(data, nil)
		}
	})
}

// A client can move to such a member after Open.
func TestFollowOnAMemberThatIsBehindOpen(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		f := newFixture(t, leader.(*replkv.DB))
		data := noise(1, 2*tailBytes)
		for range 2 { // the member lacks the blob, and then has its predecessor
			f.put("file", data)
			moving := &struct{ kv.KV }{leader}
			r := value(blob.Bucket{Store: moving, Prefix: f.prefix}.Open(f.ctx, "file"))(f)
			moving.KV = behind
			f.follow(r)(data, nil)
		}
	})
}
