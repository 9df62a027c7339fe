package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// Like those in internal/command, the decoders in this package must be able to handle hostile
// input. They must return ErrCorrupt or ErrFormatTooNew without panicking, and may allocate memory
// only in proportion to the input. Encoding a decoded value must reproduce the input.

func checkError(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, kv.ErrCorrupt) && !errors.Is(err, kv.ErrFormatTooNew) {
		t.Fatalf("got %v, want ErrCorrupt or ErrFormatTooNew", err)
	}
}

// fuzzDecoder checks recode, which decodes and re-encodes its input.
func fuzzDecoder(f *testing.F, recode func([]byte) ([]byte, error)) {
	f.Fuzz(func(t *testing.T, in []byte) {
		var out []byte
		var err error
		sweep.LimitAllocation(t, len(in), func() { out, err = recode(in) })
		if err != nil {
			checkError(t, err)
			return
		}
		if again, err := recode(out); err != nil || !bytes.Equal(again, out) {
			t.Fatalf("%x came back as %x, %v", out, again, err)
		}
	})
}

func FuzzVersion(f *testing.F) {
	for _, v := range goldenVersions() {
		f.Add(binary.AppendUvarint(nil, v.Mod), v.Append(nil))
	}
	f.Fuzz(func(t *testing.T, mod, b []byte) {
		v, err := row.DecodeNewest(append(mod, b...))
		if err != nil {
			checkError(t, err)
			return
		}
		out := v.Append(binary.AppendUvarint(nil, v.Mod))
		if again, err := row.DecodeNewest(out); err != nil || !reflect.DeepEqual(again, v) {
			t.Fatalf("%+v came back as %+v, %v", v, again, err)
		}
	})
}

func FuzzSegment(f *testing.F) {
	f.Add(index.SegmentRowForTest(5, 2, 0, false))
	fuzzDecoder(f, func(b []byte) ([]byte, error) { return index.RecodeSegmentForTest(300, b) })
}

func FuzzLayout(f *testing.F) {
	f.Add(goldenLayout().Append(nil))
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		l, err := row.DecodeLayout(b)
		if err != nil {
			return nil, err
		}
		return l.Append(nil), nil
	})
}

func FuzzState(f *testing.F) {
	s := goldenState()
	f.Add(s.append(nil))
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		s, err := decodeState(b)
		return s.append(nil), err
	})
}

func FuzzSession(f *testing.F) {
	f.Add((&session{member: "n1", lowWater: 1 << 40}).append(nil))
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		s, err := decodeSession(b)
		if err != nil {
			return nil, err
		}
		return s.append(nil), nil
	})
}

// FuzzStreamHeader decodes the input as the body of a header.
func FuzzStreamHeader(f *testing.F) {
	b := goldenHeader().append(nil)
	f.Add(b[12 : len(b)-4])
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		h, err := decodeStreamHeader(b)
		if err != nil {
			return nil, err
		}
		out := h.append(nil)
		return out[12 : len(out)-4], nil
	})
}

// FuzzStream reads the input both as it is and with a valid frame and checksum. Truncated streams
// may fail with errors other than ErrCorrupt.
func FuzzStream(f *testing.F) {
	b := goldenHeader().append(nil)
	f.Add(b)
	f.Add(b[12 : len(b)-4])
	f.Add(append([]byte(streamMagic), 0xff, 0xff, 0xff, 0, 1, 2, 3)) // a forged length
	f.Fuzz(func(t *testing.T, in []byte) {
		framed := binary.LittleEndian.AppendUint32([]byte(streamMagic), uint32(len(in)))
		framed = append(framed, in...)
		framed = binary.LittleEndian.AppendUint32(framed, crc32.Checksum(framed, castagnoli))
		for _, b := range [][]byte{in, framed} {
			var h *streamHeader
			var err error
			sweep.LimitAllocation(t, len(b), func() { h, err = readStreamHeader(bytes.NewReader(b)) })
			if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
				checkError(t, err)
			}
			if err == nil && len(h.files) > len(b) {
				t.Fatalf("%d files in %d bytes", len(h.files), len(b))
			}
		}
	})
}

func FuzzLeaseRow(f *testing.F) {
	f.Add((&Lease{Generation: 300, TTL: time.Minute, Remaining: time.Second, Keys: 2, KeyBytes: 300}).append(nil))
	f.Add([]byte{leaseVersion, 0, 0, 1, 2, 0, 0}) // the remaining time is longer than the TTL
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		l, err := decodeLease(b)
		return l.append(nil), err
	})
}

func FuzzMemberRow(f *testing.F) {
	f.Add((&Member{Incarnation: [16]byte{1}, Start: start(300, 77), Sessions: 2, Added: 1 << 40, Promote: true}).append(nil))
	f.Add((&Member{}).append(nil))
	fuzzDecoder(f, func(b []byte) ([]byte, error) {
		m, err := decodeMember(b)
		return m.append(nil), err
	})
}
