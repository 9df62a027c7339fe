package kvimpl

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"math"
	"time"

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

// GrantID checks the arguments of a Grant, and returns the ID that they name, or a random one.
func GrantID(ttl time.Duration, opts []kv.GrantOption) (kv.LeaseID, error) {
	var o kv.GrantOptions
	for _, opt := range opts {
		opt.ApplyGrant(&o)
	}
	id := cmp.Or(o.ID, DrawLeaseID())
	return id, cmp.Or(kv.ValidateLeaseTTL(ttl), id.Validate())
}
