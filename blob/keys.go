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
const (
	heads       = "n/"
	uploads     = "u/"
	aliveSuffix = "/alive"
)

// These limits are part of the stored format.
const (
	chunkBytes = 256 << 10 // readers rely on this maximum to find the chunk for an offset
	tailBytes  = 4096      // each Append writes the tail again
	maxChunks  = 32_768    // one transaction must be able to delete them
)

// keys returns the store below the bucket's Prefix.
func (b Bucket) keys() kv.KV { return kv.Sub(b.Store, b.Prefix) }

// checkName requires that the head's key fits the default of MaxKeyBytes. A kv.KV does not reveal
// its real limit, and checks that only in a write.
func (b Bucket) checkName(name string) error {
	if name == "" {
		return refuse(kv.ErrInvalidArgument, "the name is empty")
	}
	if len(b.Prefix+name) > 4094 {
		return refuse(kv.ErrTooLarge, "the prefix and the name have more than 4,094 bytes")
	}
	return nil
}

func chunkKey(id string, end int64) string { return fmt.Sprintf("c/%s/%016x", id, end) }

// chunksIn returns the keys of the chunks whose last byte is at or after from, and before to.
func chunksIn(id string, from, to int64) kv.Range {
	return kv.Between(chunkKey(id, from+1), chunkKey(id, to+1))
}

func deleteChunks(id string) kv.Op { return kv.DeleteOp(kv.Prefix("c/" + id + "/")) }

// deleteMarker deletes u/ID and u/ID/alive.
func deleteMarker(id string) kv.Op { return kv.DeleteOp(kv.Prefix(uploads + id)) }
