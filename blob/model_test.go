package blob_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// modelBlob is what a name should hold.
type modelBlob struct {
	data    []byte
	growing bool
	expires bool
}

// snapshot is a Reader, and the bytes that it must return whatever happens to its blob.
type snapshot struct {
	*blob.Reader
	want []byte
}

type model struct {
	*fixture
	random  *rand.Rand
	blobs   map[string]modelBlob
	readers []snapshot
}

func TestRandomCallsAgainstAModel(t *testing.T) {
	seed := sweep.Seed()
	t.Logf("seed %d", seed)
	inEachMode(t, func(f *fixture) {
		seed++ // each mode gets other calls
		m := &model{fixture: f, random: rand.New(rand.NewPCG(seed, 0)), blobs: map[string]modelBlob{}}
		for range sweep.Size(100, 2000) {
			name := fmt.Sprint(m.random.IntN(3))
			m.step(name)
			m.check(name)
		}
		for name := range m.blobs {
			f.must(f.bucket.Delete(f.ctx, name))
		}
		time.Sleep(61 * time.Second)
		f.must(f.bucket.Sweep(f.ctx))
		f.wantLeft(0, 0)
	})
}

// data returns bytes whose length is near a boundary.
func (m *model) data() []byte {
	near := []int{1, 100, tailBytes / 2, tailBytes, tailBytes, chunkBytes, chunkBytes + tailBytes}
	return noise(byte(m.random.Int()), near[m.random.IntN(len(near))]+m.random.IntN(3)-1)
}

func (m *model) step(name string) {
	b, exists := m.blobs[name]
	var opts []kv.SetOption
	expires := m.random.IntN(3) == 0
	if expires {
		opts = append(opts, kv.TTL(time.Minute))
	}
	switch m.random.IntN(14) {
	case 0, 1:
		m.blobs[name] = modelBlob{data: m.data(), expires: expires}
		m.put(name, m.blobs[name].data, opts...)
	case 2, 3, 4:
		m.blobs[name] = modelBlob{growing: true, expires: expires}
		m.create(name, opts...)
	case 5:
		delete(m.blobs, name)
		m.must(m.bucket.Delete(m.ctx, name))
	case 6:
		if _, err := m.bucket.Finish(m.ctx, name); exists {
			m.must(err)
			b.growing = false
			m.blobs[name] = b
		} else {
			m.wantRefusal(err, kv.ErrNotFound)
		}
	case 7:
		source := io.MultiReader(io.LimitReader(zeros{}, int64(len(m.data()))), iotest.ErrReader(io.ErrClosedPipe))
		m.wantRefusal(errOf(m.bucket.Put(m.ctx, name, source, opts...)), io.ErrClosedPipe)
	case 8:
		m.abandon(name, opts...)
		m.readers = nil // the history may end during the pause
		time.Sleep(61 * time.Second)
		for name, b := range m.blobs {
			if b.expires {
				delete(m.blobs, name)
			}
		}
	default:
		data := m.data()
		switch _, err := m.bucket.Append(m.ctx, name, data); {
		case !exists:
			m.wantRefusal(err, kv.ErrNotFound)
		case !b.growing:
			m.wantRefusal(err, kv.ErrConflict)
		default:
			m.must(err)
			b.data = slices.Concat(b.data, data)
			m.blobs[name] = b
		}
	}
}

// check compares a blob with the model, and reads a part of it and of an earlier version of any blob.
func (m *model) check(name string) {
	want, exists := m.blobs[name]
	r, err := m.bucket.Open(m.ctx, name)
	if !exists {
		m.wantErr(err, kv.ErrNotFound)
		return
	}
	m.must(err)
	if i := r.Info; i.Name != name || i.Size != int64(len(want.data)) || i.Growing != want.growing || (i.Lease != 0) != want.expires {
		m.Fatalf("%+v should have %d bytes, growing %t and a lease %t", i, len(want.data), want.growing, want.expires)
	}
	m.readers = append(m.readers, snapshot{r, want.data})
	for _, s := range []snapshot{{r, want.data}, m.readers[m.random.IntN(len(m.readers))]} {
		offset := m.random.IntN(len(s.want) + 1)
		m.must(errOf(s.Seek(int64(offset), io.SeekStart)))
		m.wantBytes(s, s.want[offset:])
	}
}
