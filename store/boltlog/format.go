package boltlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
)

// These constants define the data that this package adds to raft-boltdb's rows. docs/internals/format.md
// describes the format ("Raft log in bolt"). All numbers are big-endian, and checksums are CRC32C.
const (
	formatVersion = 1

	crcBytes = 4
	// trailerBytes is the size of the offset and checksum that follow an entry's Extensions.
	trailerBytes = 8 + crcBytes
	// headBytes is the size of the numbers covered by an entry's checksum: index, term, type, seconds,
	// nanoseconds, length of Extensions, offset.
	headBytes = 8 + 8 + 1 + 8 + 4 + 8 + 8
	// entryExtraBytes is added to the size of each entry's Data and Extensions. It is part of the
	// format, because offsets are sums of these sizes.
	entryExtraBytes = 64

	maxStableKey   = 1 << 10
	maxStableValue = 1 << 20
)

var (
	formatKey   = []byte("replkv format")
	formatMagic = [8]byte{'R', 'K', 'V', 'B', 'O', 'L', 'T', 0}
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
)

// sealed returns value followed by a checksum that also covers the key.
func sealed(key, value []byte) []byte {
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
	row := append(make([]byte, 0, len(value)+crcBytes), value...)
	return binary.BigEndian.AppendUint32(row, sum)
}

// unsealed verifies the checksum at the end of row and returns the value that precedes it.
func unsealed(key, row []byte) ([]byte, error) {
	if len(row) < crcBytes {
		return nil, fmt.Errorf("%w: a row of %d bytes is too short for a checksum", kv.ErrCorrupt, len(row))
	}
	value := row[: len(row)-crcBytes : len(row)-crcBytes]
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
	if binary.BigEndian.Uint32(row[len(value):]) != sum {
		return nil, fmt.Errorf("%w: checksum mismatch", kv.ErrCorrupt)
	}
	return value, nil
}

func encodeFormat(version uint16) []byte {
	return sealed(formatKey, binary.BigEndian.AppendUint16(formatMagic[:], version))
}

// checkFormat checks the format row. The magic number, version and trailing checksum are in the
// same place in all versions, so that damage can be distinguished from a newer format.
func checkFormat(row []byte) error {
	value, err := unsealed(formatKey, row)
	if err != nil {
		return fmt.Errorf("format row: %w", err)
	}
	if len(value) < len(formatMagic)+2 || [8]byte(value) != formatMagic {
		return fmt.Errorf("format row: %w: wrong magic number", kv.ErrCorrupt)
	}
	switch version := binary.BigEndian.Uint16(value[len(formatMagic):]); {
	case version == 0:
		return fmt.Errorf("format row: %w: invalid version 0", kv.ErrCorrupt)
	case version > formatVersion:
		return fmt.Errorf("%w: raft log has version %d, but this release supports only versions up to %d", kv.ErrFormatTooNew, version, formatVersion)
	}
	return nil
}

// entryBytes returns the difference between the offset of an entry and that of the next entry.
func entryBytes(entry *raft.Log) int64 {
	return int64(len(entry.Data)) + int64(len(entry.Extensions)) + entryExtraBytes
}

// sealEntry returns the copy of entry that raft-boltdb stores. The offset and checksum are appended
// to Extensions, so that other tools still find everything else where they expect it.
func sealEntry(entry *raft.Log, offset int64) *raft.Log {
	out := *entry
	out.AppendedAt = entry.AppendedAt.UTC()
	out.Extensions = append(make([]byte, 0, len(entry.Extensions)+trailerBytes), entry.Extensions...)
	out.Extensions = binary.BigEndian.AppendUint64(out.Extensions, uint64(offset))
	out.Extensions = binary.BigEndian.AppendUint32(out.Extensions, entryChecksum(&out, entry.Extensions, offset))
	return &out
}

// unsealEntry verifies the entry that was stored at index, removes what sealEntry has added, and
// returns the offset.
func unsealEntry(index uint64, stored *raft.Log) (int64, error) {
	n := len(stored.Extensions) - trailerBytes
	if n < 0 {
		return 0, fmt.Errorf("%w: no checksum", kv.ErrCorrupt)
	}
	trailer := stored.Extensions[n:]
	offset := int64(binary.BigEndian.Uint64(trailer))
	extensions := stored.Extensions[:n:n]
	if binary.BigEndian.Uint32(trailer[8:]) != entryChecksum(stored, extensions, offset) {
		return 0, fmt.Errorf("%w: checksum mismatch", kv.ErrCorrupt)
	}
	if stored.Index != index {
		return 0, fmt.Errorf("%w: found entry %d instead", kv.ErrCorrupt, stored.Index)
	}
	stored.Extensions = extensions
	stored.AppendedAt = stored.AppendedAt.UTC()
	return offset, nil
}

func entryChecksum(entry *raft.Log, extensions []byte, offset int64) uint32 {
	head := make([]byte, 0, headBytes)
	head = binary.BigEndian.AppendUint64(head, entry.Index)
	head = binary.BigEndian.AppendUint64(head, entry.Term)
	head = append(head, byte(entry.Type))
	head = binary.BigEndian.AppendUint64(head, uint64(entry.AppendedAt.Unix()))
	head = binary.BigEndian.AppendUint32(head, uint32(entry.AppendedAt.Nanosecond()))
	head = binary.BigEndian.AppendUint64(head, uint64(len(extensions)))
	head = binary.BigEndian.AppendUint64(head, uint64(offset))
	sum := crc32.Checksum(head, castagnoli)
	sum = crc32.Update(sum, castagnoli, extensions)
	return crc32.Update(sum, castagnoli, entry.Data)
}
