package command

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/replkv/replkv/kv"
)

// envelopeVersion must change if an older member could misread a new envelope. A member that has to
// apply an unknown version stops. If it skipped the entry instead, its state would diverge from
// that of the others.
const envelopeVersion = 1

// An envelope with flags has the next version, and the flags follow the version.
const (
	envelopeVersionFlags = 2

	envelopeEndsFormat0   = 1
	envelopeTenure        = 2
	envelopeFirstRevision = 4
	envelopeFlagsKnown    = envelopeEndsFormat0 | envelopeTenure | envelopeFirstRevision
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Envelope is the content of one raft log entry.
type Envelope struct {
	Group uint64 // raft group; always 0
	// TimeMillis is the proposer's wall clock in Unix milliseconds. The state machine uses the highest
	// value that it has seen, but only to evict sessions and to determine which revision was current
	// at an earlier time.
	TimeMillis uint64
	Batches    [][]byte // encoded batches
	// EndsFormat0 is set by a leader whose state still applies entries by the rules of format 0. They
	// end before this entry. A member that runs a release of format 0 stops here.
	EndsFormat0 bool
	// Tenure advances the running time. It is set only from Format4 on.
	Tenure Tenure
	// FirstRevision is the revision at which a state goes on if this is its first command after a
	// bootstrap. It is set only from Format4 on.
	FirstRevision uint64
}

// Tenure says how long a leader had led when it proposed an entry. The zero Tenure says nothing.
type Tenure struct{ Term, Millis uint64 }

func (e *Envelope) flags() (f byte) {
	if e.EndsFormat0 {
		f |= envelopeEndsFormat0
	}
	if e.Tenure != (Tenure{}) {
		f |= envelopeTenure
	}
	if e.FirstRevision != 0 {
		f |= envelopeFirstRevision
	}
	return f
}

// AppendEnvelope appends the encoding of e, with further batches after those of e.
func AppendEnvelope(dst []byte, e Envelope, further ...Draft) []byte {
	start := len(dst)
	flags := e.flags()
	if flags != 0 {
		dst = append(dst, envelopeVersionFlags, flags)
	} else {
		dst = append(dst, envelopeVersion)
	}
	if flags&envelopeTenure != 0 {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, e.Tenure.Term), e.Tenure.Millis)
	}
	if flags&envelopeFirstRevision != 0 {
		dst = binary.AppendUvarint(dst, e.FirstRevision)
	}
	dst = binary.AppendUvarint(dst, e.Group)
	dst = binary.AppendUvarint(dst, e.TimeMillis)
	dst = binary.AppendUvarint(dst, uint64(len(e.Batches)+len(further)))
	for _, b := range e.Batches {
		dst = appendBytes(dst, b)
	}
	for _, d := range further {
		dst = d.appendTo(binary.AppendUvarint(dst, uint64(d.Size())))
	}
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// EnvelopeOverhead returns an upper bound on the number of bytes that an envelope adds to its
// batches.
func EnvelopeOverhead(batches int) int { return 2 + 6*binary.MaxVarintLen64 + 5*batches + 4 }

// HasTenure reports whether an encoded envelope has a Tenure. It reads only the first bytes.
func HasTenure(b []byte) bool {
	return len(b) > 1 && b[0] == envelopeVersionFlags && b[1]&envelopeTenure != 0
}

// DecodeEnvelope decodes an envelope. Its batches alias b.
func DecodeEnvelope(b []byte) (Envelope, error) {
	var e Envelope
	if len(b) < 5 {
		return e, fmt.Errorf("%w: the command envelope has only %d bytes", kv.ErrCorrupt, len(b))
	}
	body, sum := b[:len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return e, fmt.Errorf("%w: the command envelope has checksum %08x, want %08x", kv.ErrCorrupt, sum, got)
	}
	d := decoder{b: body[1:]}
	switch body[0] {
	case envelopeVersion:
	case envelopeVersionFlags:
		flags := d.byte()
		if d.err == nil && (flags == 0 || flags&^envelopeFlagsKnown != 0) {
			return e, fmt.Errorf("%w: the command envelope has unknown flags %#x", kv.ErrFormatTooNew, flags)
		}
		e.EndsFormat0 = flags&envelopeEndsFormat0 != 0
		if flags&envelopeTenure != 0 {
			e.Tenure = Tenure{Term: d.uvarint(), Millis: d.uvarint()}
		}
		if flags&envelopeFirstRevision != 0 {
			e.FirstRevision = d.uvarint()
		}
	default:
		return e, fmt.Errorf("%w: the command envelope has version %d, but this release supports only versions up to %d", kv.ErrFormatTooNew, body[0], envelopeVersionFlags)
	}
	e.Group = d.uvarint()
	e.TimeMillis = d.uvarint()
	n := d.count(1)
	if d.err == nil && n > 0 {
		e.Batches = make([][]byte, 0, n)
	}
	for range n {
		e.Batches = append(e.Batches, d.bytes())
	}
	return e, d.finish("command envelope")
}
