package archiver

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

const year = 365 * 24 * 3600

// logAt returns a log whose entries were appended so many seconds after noon.
func logAt(t *testing.T, seconds ...int) raft.LogStore {
	log := raft.NewInmemStore()
	for i, s := range seconds {
		if err := log.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: []byte{byte(i)}, AppendedAt: noon.Add(time.Duration(s) * time.Second)}); err != nil {
			t.Fatal(err)
		}
	}
	return log
}

// stored returns a timeline with a base at the first entry, and chunks of three entries.
func stored(t *testing.T, log raft.LogStore) (*membucket.Bucket, *catalog.TimelineObjects) {
	b := &membucket.Bucket{}
	var first raft.Log
	if err := log.GetLog(1, &first); err != nil {
		t.Fatal(err)
	}
	head := catalog.NewObject("t", catalog.Base, catalog.Unencrypted, store.State{Index: 1, Revision: 1}, &first)
	b.Write(head.MakeName(), []byte{})
	b.Write(head.MakeName()+catalog.ChecksumSuffix, []byte{})
	for end, _ := log.LastIndex(); head.Index < end; {
		index := min(head.Index+3, end)
		o, err := describeChunk(head, store.State{Index: index, Revision: kv.Revision(index)}, catalog.Unencrypted, log)
		if err != nil {
			t.Fatal(err)
		}
		var content bytes.Buffer
		if err := writeChunk(&content, o, head.Fingerprint, log); err != nil {
			t.Fatal(err)
		}
		b.Write(o.Name, content.Bytes())
		head = o
	}
	c, err := (&reader{bucket: &bucket{inner: b}}).listTimeline(t.Context(), catalog.ParseMetadata(nil), "t", 0, catalog.AnyIndex)
	if err != nil {
		t.Fatal(err)
	}
	return b, c
}

func TestTimesWithWrongClocks(t *testing.T) {
	for name, c := range map[string]struct {
		seconds []int
		want    map[int]uint64 // the entry for a time; 0 if there is none
		jumps   int
	}{
		"steady":         {[]int{0, 10, 20, 20, 20, 30, 40}, map[int]uint64{-1: 0, 0: 1, 15: 2, 20: 5, 39: 6, 40: 7, 41: 0}, 0},
		"a year ahead":   {[]int{0, 10, year, year + 1, year + 2, 50, 60, 70}, map[int]uint64{5: 1, 15: 2, 55: 6, 65: 7, 75: 0}, 1},
		"a year behind":  {[]int{0, 10, 20, -year, -year + 1, 50, 60, 70}, map[int]uint64{5: 1, 15: 2, 25: 3, 55: 6}, 1},
		"within a chunk": {[]int{0, 10, year, 20, 30, 40}, map[int]uint64{15: 2, 25: 4, 35: 5}, 1},
	} {
		b, contents := stored(t, logAt(t, c.seconds...))
		for second, want := range c.want {
			p, err := catalog.PlanTime(contents, catalog.Nanos(noon.Add(time.Duration(second)*time.Second)), (&bucket{inner: b}).entryReader(t.Context()))
			if err != nil || p == nil && want != 0 || p != nil && p.Index != want {
				t.Errorf("%s: second %d gives %+v with the error %v, want entry %d", name, second, p, err, want)
			}
		}
		if jumps := contents.ClockJumps(); len(jumps) != c.jumps || c.jumps > 0 && jumps[0].Back < (year-100)*time.Second {
			t.Errorf("%s: the jumps are %v", name, jumps)
		}
	}
}

func TestEveryDamageOfChunkIsFound(t *testing.T) {
	b, c := stored(t, logAt(t, 0, 1, 2, 3))
	o := c.Chunks[0]
	read := func(content []byte) error {
		r, err := readChunk(bytes.NewReader(content), o)
		if err != nil {
			return err
		}
		return r.each(func(*raft.Log) error { return nil })
	}
	if err := read(b.Read(o.Name)); err != nil {
		t.Fatal(err)
	}
	for i := range int(o.Size) {
		flipped := b.Read(o.Name)
		flipped[i] ^= 0x80
		for _, err := range []error{read(flipped), read(b.Read(o.Name)[:i])} {
			if !errors.Is(err, kv.ErrCorrupt) && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("damage at byte %d: %v", i, err)
			}
		}
	}
}

func TestNames(t *testing.T) {
	want := &catalog.Object{Timeline: "t", Kind: catalog.Chunk, Key: 0xf1, FirstIndex: 9, Index: 123456, Revision: 77, Format: 2, Chain: 1 << 63, Fingerprint: 0xe1,
		At: 50, Earliest: 20, Latest: 90, MaxClockStepBack: 70, Nonce: 0xabc,
		Name: "t/log/0000000000000012/00000000000000123456_9_77_2_50_30_40_70_8000000000000000_00000000000000e1_000000f1_00000abc.chunk.enc"}
	if got := catalog.ParseObject(archive.Object{Name: want.Name}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, name := range []string{"", "t", "t/log/notes.txt", want.Name + "~", "x/" + want.Name, want.Name[:40]} {
		if o := catalog.ParseObject(archive.Object{Name: name}); o != nil {
			t.Errorf("%q is taken for %+v", name, o)
		}
	}
}

// Two members that run on copies of one disk write chunks that overlap, but have different entries.
func TestChunkOfAnotherLogIsRefused(t *testing.T) {
	b, c := stored(t, logAt(t, 0, 1, 2, 3))
	for _, index := range []uint64{1, 2} {
		r := &replay{plan: &catalog.Plan{}, index: index, fingerprint: 42}
		in := &bucket{inner: b}
		if err := r.applyChunk(t.Context(), in, in.open(t.Context(), c.Chunks[0])); !errors.Is(err, errOtherLog) {
			t.Errorf("after entry %d: %v", index, err)
		}
	}
}

func TestTimeoutReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &membucket.Bucket{}
		b := &bucket{inner: inner}
		for i, want := range []time.Duration{10, 20, 40, 80, 80, 0, 10} {
			inner.SetFaults(func(string, string) membucket.Fault {
				return []membucket.Fault{membucket.None, membucket.Hang}[min(want, 1)]
			})
			began := time.Now()
			if err := b.putBytes(t.Context(), "a", []byte("x")); time.Since(began) != want*time.Second || (err == nil) != (want == 0) {
				t.Errorf("call %d has returned %v after %v", i, err, time.Since(began))
			}
		}
	})
}

// After a gap, the archive gets no new point until a base has arrived.
func TestOnlyLargeBasesGetMoreTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &membucket.Bucket{}
		inner.SetFaults(func(string, string) membucket.Fault { return membucket.Hang })
		for size, want := range map[int]time.Duration{largeUploadBytes - 1: 10 * time.Second, largeUploadBytes: 80 * time.Second} {
			b, began := &bucket{inner: inner, extraDoublings: 3}, time.Now()
			if err := b.putBytes(t.Context(), "a", make([]byte, size)); err == nil || time.Since(began) != want {
				t.Errorf("an upload of %d bytes has returned %v after %v, want an error after %v", size, err, time.Since(began), want)
			}
		}
	})
}
