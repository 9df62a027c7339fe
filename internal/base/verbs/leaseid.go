package verbs

import (
	"crypto/rand"
	"encoding/binary"
	"math"

	"github.com/replkv/replkv/kv"
)

// DrawnBit is set in each lease ID that nobody can guess: those that Grant draws, and those of keys
// with a TTL from format 4 on. Below that format, such a key's ID is its revision times 2^20 plus
// its position in the transaction, so the bit is clear.
const DrawnBit = 1 << 19

// DrawLeaseID returns a random ID. The chance of a collision is negligible.
func DrawLeaseID() kv.LeaseID {
	var b [8]byte
	rand.Read(b[:])
	return kv.LeaseID(binary.BigEndian.Uint64(b[:])&math.MaxInt64 | DrawnBit)
}
