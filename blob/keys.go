package blob

import (
	"fmt"

	"github.com/replkv/replkv/kv"
)

// The keys below a bucket's Prefix are:
//
//	n/NAME      the head: a line of JSON, and the tail, which is the blob's last bytes
//	c/ID/END    a chunk of the bytes before the tail. END is the offset after it, in 16 hex digits
//	u/ID        marks an upload, whose chunks no head refers to yet. Its value is n/NAME
//	u/ID/alive  expires if that upload's writer has died
//
// Invariant: at each revision, the chunks of a head cover its bytes from 0 to the tail without a
// gap or an overlap. They share the head's lease, so they all expire at one revision.
//
// These limits are part of the stored format.
const (
	chunkBytes = 256 << 10 // readers rely on this maximum to find the chunk for an offset
	tailBytes  = 4 << 10   // each Append writes the tail again
	maxChunks  = 1 << 15   // one transaction must be able to delete them
)

// checkName applies the default of MaxKeyBytes. A kv.KV does not reveal its real limit, and checks
// that only in a write.
func (b Bucket) checkName(name string) error {
	if name == "" {
		return refuse(kv.ErrInvalidArgument, "the name is empty")
	}
	if len(b.headKey(name)) > 4096 {
		return refuse(kv.ErrTooLarge, "the prefix and the name have more than 4,094 bytes")
	}
	return nil
}

func (b Bucket) headKey(name string) string { return b.Prefix + "n/" + name }

func (b Bucket) uploadKey(id string) string { return b.Prefix + "u/" + id }

// aliveSuffix follows an uploadKey.
const aliveSuffix = "/alive"

func (b Bucket) chunkKey(id string, end int64) string {
	return fmt.Sprintf("%sc/%s/%016x", b.Prefix, id, end)
}

// chunksIn returns the keys of the chunks whose last byte is at or after from, and before to.
func (b Bucket) chunksIn(id string, from, to int64) kv.Range {
	return kv.Between(b.chunkKey(id, from+1), b.chunkKey(id, to+1))
}

func (b Bucket) deleteChunks(id string) kv.Op {
	return kv.DeleteOp(kv.Prefix(b.Prefix + "c/" + id + "/"))
}
