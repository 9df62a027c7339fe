package blob

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
)

// head is the key that makes a blob visible. The exported fields are its line of JSON, which must
// begin with Chunked and ID; see signature. Revision is 0 if the head is not stored.
type head struct {
	Chunked bool `json:"chunked"`
	Info
	Chunks int    `json:"chunks"`
	tail   []byte // sealed
	writes int64  // the Version of its key
}

// signature returns how a stored head begins if it refers to the same chunks as h, or like h to none.
func (h head) signature() []byte {
	if h.Chunked {
		return []byte(`{"chunked":true,"id":"` + h.ID)
	}
	return []byte(`{"chunked":false`)
}

// sameChunks returns comparisons that hold while the head under key refers to the same chunks as h.
// With a comparison of the revision, a busy appender would starve a slow caller.
func (h head) sameChunks(key string) []kv.Compare {
	if h.ID == "" {
		return []kv.Compare{kv.RevisionIs(key, h.Revision)}
	}
	// The values between these bounds are those that begin with the signature.
	lower := kv.ValueIs(key, h.signature())
	lower.Is = kv.Greater
	upper := kv.ValueIs(key, append(lower.Value, 0xff))
	upper.Is = kv.Less
	return []kv.Compare{lower, upper}
}

// encode leaves out the fields that the store keeps for each key.
func (h head) encode() []byte {
	h.Name = ""
	h.Revision = 0
	h.Lease = 0
	line, _ := json.Marshal(h) // fails only after the year 9999
	return fmt.Appendf(line, "\n%s", h.tail)
}

// decode takes the results of a read of a head's key.
func decode(item kv.Item, err error) (h head, _ error) {
	if err != nil {
		return h, err
	}
	line, tail, _ := bytes.Cut(item.Value, []byte("\n"))
	// Without the signature, a table's JSON record would pass for a head.
	if json.Unmarshal(line, &h) != nil || !bytes.HasPrefix(line, h.signature()) {
		return head{}, refuse(kv.ErrUndecodable, fmt.Sprintf("the bucket's key %q holds no blob", item.Key))
	}
	h.Name = item.Key[len(heads):]
	h.Revision = item.ModRevision
	h.Lease = item.Lease
	h.tail = tail
	h.writes = item.Version
	return h, nil
}

// check returns an error unless h meets the condition in o.
func (h head) check(o kv.SetOptions) error {
	if o.Conditional && h.Revision != o.IfRevision {
		return notDone(kv.ErrConflict)
	}
	return nil
}

// extend puts data in place of the tail of h, whose Size must not include that tail. It returns the
// writes of the new chunks, which may share memory with data.
func (b Bucket) extend(h *head, data []byte) (chunks []kv.Op, err error) {
	for len(data) > tailBytes {
		if h.Chunks >= maxChunks {
			return nil, refuse(kv.ErrTooLarge, "a blob has at most 32,768 chunks, which hold 8 GiB, or 128 MiB of small appends")
		}
		n := min(len(data), chunkBytes)
		h.Chunked = true
		h.Chunks++
		h.Size += int64(n)
		set := kv.SetOp(chunkKey(h.ID, h.Size), b.seal(data[:n]))
		set.Lease = h.Lease
		chunks = append(chunks, set)
		data = data[n:]
	}
	h.Size += int64(len(data))
	h.Modified = time.Now().UTC()
	h.tail = b.seal(data)
	return chunks, nil
}
