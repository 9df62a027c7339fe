package replkv

import (
	"encoding/binary"
	"hash/crc32"
)

// newerVersion returns b as a later version of this module would write it. It raises the
// version byte at the given offset and updates the CRC-32C at the end of b.
func newerVersion(b []byte, at int) []byte {
	b = append([]byte{}, b[:len(b)-4]...)
	b[at] = 0xff
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// NewerIdentityForTest applies newerVersion to an identity file.
func NewerIdentityForTest(b []byte) []byte { return newerVersion(b, 8) }

// FatalForTest stops a store in the same way as a disk error.
func FatalForTest(db *DB, err error) { db.fatal(err) }
