package kvimpl

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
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

// GrantOptions checks the arguments of a Grant, and combines its options. The result always has an
// ID, which is random unless an option names one.
func GrantOptions(ttl time.Duration, opts []kv.GrantOption) (kv.GrantOptions, error) {
	var o kv.GrantOptions
	for _, opt := range opts {
		opt.ApplyGrant(&o)
	}
	o.ID = cmp.Or(o.ID, DrawLeaseID())
	err := cmp.Or(kv.ValidateLeaseTTL(ttl), o.ID.Validate())
	switch {
	case err != nil:
	case o.Remaining != 0 && !o.Recreate:
		err = fmt.Errorf("%w: GrantOptions.Remaining needs Recreate", kv.ErrInvalidArgument)
	case o.Remaining < 0 || o.Remaining > ttl:
		err = fmt.Errorf("%w: the remaining time is %v, but must be between 0 and the TTL of %v", kv.ErrInvalidArgument, o.Remaining, ttl)
	}
	return o, err
}

// Recreate is the option that sets kv.GrantOptions.Recreate.
type Recreate struct{ Remaining time.Duration }

// ApplyGrant implements kv.GrantOption.
func (r Recreate) ApplyGrant(o *kv.GrantOptions) {
	o.Recreate = true
	o.Remaining = r.Remaining
}
