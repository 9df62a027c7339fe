package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
)

// The formats are described in docs/internals/format.md ("Raft log"). All numbers are big-endian.
const (
	crcBytes       = 4
	entryHeadBytes = 1 + 8 + 8 + 4 + 4 + 4
	frameHeadBytes = 8 + 1 + 4 + 8 + 8 + crcBytes

	maxStableKey    = 1 << 10
	maxStableValue  = 1 << 20
	maxBatchBytes   = 1 << 30
	rowMemoryExtras = 128 // the raft.Log and allocator overhead for an entry in memory
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frameKind identifies what a frame contains and how it is encoded. Every new encoding needs a new
// kind.
type frameKind byte

const (
	frameState   frameKind = 1 // all stable values
	frameEntries frameKind = 2 // the rows of entries
)

// frame is the unit in which the log is written. Its head has a checksum of its own, which also
// covers the frame's position in the file. The salt differs from file to file.
type frame struct {
	kind   frameKind
	length uint32 // length of the data that follows the head
	first  uint64 // oldest entry in the log; 0 if the log is empty
	next   uint64 // index of this frame's first entry or, if it has none, of the log's next entry; 0 if the log is empty and may begin anywhere
}

// writeHead writes the frame's head to the beginning of b. at is the frame's offset in the file.
func (f *frame) writeHead(b []byte, salt uint64, at int64) {
	binary.BigEndian.PutUint64(b, salt)
	b[8] = byte(f.kind)
	binary.BigEndian.PutUint32(b[9:], f.length)
	binary.BigEndian.PutUint64(b[13:], f.first)
	binary.BigEndian.PutUint64(b[21:], f.next)
	binary.BigEndian.PutUint32(b[29:], frameSum(b, at))
}

func frameSum(b []byte, at int64) uint32 { return checksum(uint64(at), b[:frameHeadBytes-crcBytes]) }

// readHead reads the head of a frame. b contains the file, and at is the frame's offset in it.
// readHead returns false if there is no frame, or if b ends before the frame does.
func readHead(b []byte, salt uint64, at int64) (f frame, ok bool) {
	if int64(len(b)) < at+frameHeadBytes {
		return f, false
	}
	b = b[at:]
	if binary.BigEndian.Uint64(b) != salt || binary.BigEndian.Uint32(b[29:]) != frameSum(b, at) {
		return f, false
	}
	f = frame{frameKind(b[8]), binary.BigEndian.Uint32(b[9:]), binary.BigEndian.Uint64(b[13:]), binary.BigEndian.Uint64(b[21:])}
	return f, uint64(len(b)-frameHeadBytes) >= uint64(f.length)
}

// checksum returns the CRC32C of b. It is seeded with place instead of 0, so it matches only if b
// is still in that place.
func checksum(place uint64, b []byte) uint32 {
	return crc32.Update(uint32(place^place>>32), castagnoli, b)
}

func entryRowBytes(l *raft.Log) int {
	return entryHeadBytes + len(l.Extensions) + len(l.Data) + crcBytes
}

// appendEntry appends the row of l.
func appendEntry(dst []byte, l *raft.Log) []byte {
	start := len(dst)
	dst = append(dst, byte(l.Type))
	dst = binary.BigEndian.AppendUint64(dst, l.Term)
	dst = binary.BigEndian.AppendUint64(dst, uint64(l.AppendedAt.Unix()))
	dst = binary.BigEndian.AppendUint32(dst, uint32(l.AppendedAt.Nanosecond()))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(l.Extensions)))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(l.Data)))
	dst = append(dst, l.Extensions...)
	dst = append(dst, l.Data...)
	return binary.BigEndian.AppendUint32(dst, checksum(l.Index, dst[start:]))
}

func entryLengths(row []byte) (extensions, data uint64) {
	return uint64(binary.BigEndian.Uint32(row[21:])), uint64(binary.BigEndian.Uint32(row[25:]))
}

// firstRow returns the row at the beginning of b. It checks the lengths, but not the checksum.
func firstRow(b []byte) ([]byte, error) {
	if len(b) < entryHeadBytes+crcBytes {
		return nil, fmt.Errorf("%w: entry is %d bytes long, want at least 33", kv.ErrCorrupt, len(b))
	}
	extensions, data := entryLengths(b)
	n := entryHeadBytes + extensions + data + crcBytes
	if n > uint64(len(b)) {
		return nil, fmt.Errorf("%w: entry should have %d bytes of extensions and %d bytes of data, but only %d bytes remain in total", kv.ErrCorrupt, extensions, data, len(b))
	}
	return b[:n:n], nil
}

// checkEntry verifies a row returned by firstRow.
func checkEntry(index uint64, row []byte) error {
	body := row[:len(row)-crcBytes]
	if binary.BigEndian.Uint32(row[len(body):]) != checksum(index, body) {
		return fmt.Errorf("%w: checksum mismatch", kv.ErrCorrupt)
	}
	return nil
}

// decodeEntry sets all fields of l from a row that has passed checkEntry. Data and Extensions point
// into row, so row must never be written to again.
func decodeEntry(index uint64, row []byte, l *raft.Log) {
	extensions, data := entryLengths(row)
	middle, end := entryHeadBytes+extensions, entryHeadBytes+extensions+data
	*l = raft.Log{
		Index:      index,
		Type:       raft.LogType(row[0]),
		Term:       binary.BigEndian.Uint64(row[1:]),
		AppendedAt: time.Unix(int64(binary.BigEndian.Uint64(row[9:])), int64(binary.BigEndian.Uint32(row[17:]))).UTC(),
	}
	l.Extensions = shared(row[entryHeadBytes:middle])
	l.Data = shared(row[middle:end])
}

// shared returns b as readers get it: nil if it is empty, and without space to append.
func shared(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return slices.Clip(b)
}

// appendState appends all stable values, sorted by key.
func appendState(dst []byte, stable map[string][]byte) []byte {
	start := len(dst)
	for _, key := range slices.Sorted(maps.Keys(stable)) {
		dst = append(binary.AppendUvarint(dst, uint64(len(key))), key...)
		dst = append(binary.AppendUvarint(dst, uint64(len(stable[key]))), stable[key]...)
	}
	return binary.BigEndian.AppendUint32(dst, checksum(0, dst[start:]))
}

func decodeState(b []byte) (map[string][]byte, error) {
	if len(b) < crcBytes || binary.BigEndian.Uint32(b[len(b)-crcBytes:]) != checksum(0, b[:len(b)-crcBytes]) {
		return nil, fmt.Errorf("%w: checksum mismatch in the stable values", kv.ErrCorrupt)
	}
	stable := make(map[string][]byte)
	b = b[:len(b)-crcBytes]
	next := func() ([]byte, bool) {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)-size) || n > math.MaxInt32 {
			return nil, false
		}
		v := b[size : size+int(n)]
		b = b[size+int(n):]
		return v, true
	}
	for len(b) > 0 {
		key, ok1 := next()
		value, ok2 := next()
		if !ok1 || !ok2 {
			return nil, fmt.Errorf("%w: stable values are truncated", kv.ErrCorrupt)
		}
		stable[string(key)] = slices.Clone(value)
	}
	return stable, nil
}
