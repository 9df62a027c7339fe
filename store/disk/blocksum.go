package disk

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file finds a damaged block in one of Pebble's files before Pebble does.
//
// If a checksum fails, Pebble v2.1.7 flips each bit in the first 40 KiB of the block, and computes
// the checksum of the whole block each time, only to add a detail to its error
// (sstable/block/block.go:205). That takes 2 s for 64 KiB and 30 s for 1 MiB, for each read, and
// cannot be turned off.

// smallBlock is the size up to which Pebble's search takes at most 50 ms. Nearly all blocks are
// that small, and their checksum is computed only once.
const smallBlock = 8 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkBlock returns an error that matches pebble.ErrCorruption if b is a large block with a wrong
// checksum. b must be what Pebble has asked for in one read at an offset of a table or blob file.
// That is either a footer, which is small, or exactly one block, whose last four bytes are the
// checksum of the others.
func checkBlock(b []byte, at int64) error {
	if len(b) <= smallBlock {
		return nil
	}
	end := len(b) - 4
	stored := binary.LittleEndian.Uint32(b[end:])
	computed := bits.RotateLeft32(crc32.Checksum(b[:end], castagnoli), 17) + 0xa282ead8 // the mask of LevelDB's format
	if stored != computed {
		return fmt.Errorf("%w: block %d/%d: checksum mismatch %x != %x", pebble.ErrCorruption, at, end-1, stored, computed)
	}
	return nil
}

// WithBlockSums returns a table or blob file whose ReadAt fails for a large block that is damaged. Only
// Pebble may read from it.
func WithBlockSums(f vfs.File) vfs.File { return summedFile{f} }

type summedFile struct{ vfs.File }

func (f summedFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	if err == nil {
		err = checkBlock(p, at)
	}
	return n, err
}
