package command

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// The decoders must cope with hostile input: they must return kv.ErrCorrupt or kv.ErrFormatTooNew,
// must not panic, and must only allocate memory in proportion to their input. Encoding a decoded
// value and decoding it again must yield the same value. (The bytes may differ, because there are
// several ways to encode a number.)

func checkError(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, kv.ErrCorrupt) && !errors.Is(err, kv.ErrFormatTooNew) {
		t.Fatalf("got %v, want ErrCorrupt or ErrFormatTooNew", err)
	}
}

func withSum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(bytes.Clone(b), crc32.Checksum(b, castagnoli))
}

// FuzzEnvelope decodes the input twice: as it is, and with a valid checksum.
func FuzzEnvelope(f *testing.F) {
	for _, b := range goldenBatches() {
		e := AppendEnvelope(nil, Envelope{TimeMillis: 1 << 41, Batches: [][]byte{b.b, nil}})
		f.Add(e)
		f.Add(e[:len(e)-4])
	}
	f.Add([]byte{1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, withSum(b)} {
			var e Envelope
			var err error
			sweep.LimitAllocation(t, len(b), func() { e, err = DecodeEnvelope(b) })
			if err != nil {
				checkError(t, err)
				continue
			}
			enc := AppendEnvelope(nil, e)
			back, err := DecodeEnvelope(enc)
			if err != nil || !bytes.Equal(AppendEnvelope(nil, back), enc) {
				t.Fatalf("%+v came back as %+v, %v", e, back, err)
			}
		}
	})
}

func FuzzBatch(f *testing.F) {
	for _, b := range goldenBatches() {
		f.Add(b.b)
	}
	for _, op := range goldenOps() {
		f.Add(AppendOp(AppendBatchHeader(nil, goldenSession, 2, 1, 1), &op))
	}
	recode := func(t *testing.T, in []byte) ([]byte, error) {
		b, err := DecodeBatch(in)
		if err != nil {
			return nil, err
		}
		if b.Len() > len(in) {
			t.Fatalf("%d operations in %d bytes", b.Len(), len(in))
		}
		out := AppendBatchHeader(nil, b.Session, b.Seq, b.LowWater, b.Len())
		err = b.Ops(func(_ int, op *Op) error {
			n := len(out)
			if out = AppendOp(out, op); len(out)-n != OpLen(op) {
				t.Fatalf("OpLen is %d, but the encoding has %d bytes", OpLen(op), len(out)-n)
			}
			return nil
		})
		return out, err
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var out []byte
		var err error
		sweep.LimitAllocation(t, len(in), func() { out, err = recode(t, in) })
		if err != nil {
			checkError(t, err)
			return
		}
		if again, err := recode(t, out); err != nil || !bytes.Equal(again, out) {
			t.Fatalf("%x came back as %x, %v", out, again, err)
		}
	})
}

func FuzzResult(f *testing.F) {
	for _, r := range goldenResults() {
		f.Add(AppendResult(nil, r))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var r *BatchResult
		var err error
		sweep.LimitAllocation(t, len(in), func() { r, err = DecodeResult(in) })
		if err != nil {
			checkError(t, err)
			return
		}
		out := AppendResult(nil, r)
		if back, err := DecodeResult(out); err != nil || !bytes.Equal(AppendResult(nil, back), out) {
			t.Fatalf("%+v came back as %+v, %v", r, back, err)
		}
	})
}

func FuzzResponse(f *testing.F) {
	f.Add(goldenResponse())
	f.Add(sumsResponse())
	f.Fuzz(func(t *testing.T, in []byte) {
		var r kv.TxnResult
		var err error
		sweep.LimitAllocation(t, len(in), func() { r, err = DecodeTxnResult(in) })
		if err != nil {
			checkError(t, err)
			return
		}
		out := AppendTxnResult(nil, &r)
		if back, err := DecodeTxnResult(out); err != nil || !bytes.Equal(AppendTxnResult(nil, &back), out) {
			t.Fatalf("%+v came back as %+v, %v", r, back, err)
		}
	})
}
