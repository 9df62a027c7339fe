package blob

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// head is the key that makes a blob visible. The exported fields are its line of JSON, which must
// begin with Chunked and ID; see signature.
type head struct {
	Chunked  bool      `json:"chunked"`
	ID       string    `json:"id"`
	Size     int64     `json:"size"` // includes the tail
	Modified time.Time `json:"modified"`
	Growing  bool      `json:"growing,omitzero"`
	Chunks   int       `json:"chunks"`

	name     string
	revision kv.Revision // 0 if the head is not stored
	lease    kv.LeaseID
	tail     []byte // sealed
}

func (h head) info() Info {
	return Info{
		Name:     h.name,
		ID:       h.ID,
		Revision: h.revision,
		Lease:    h.lease,
		Size:     h.Size,
		Modified: h.Modified,
		Growing:  h.Growing,
	}
}

// signature returns how a stored head begins if it refers to the same chunks as h, or like h to none.
func (h head) signature() []byte {
	if h.Chunked {
		return []byte(`{"chunked":true,"id":"` + h.ID)
	}
	return []byte(`{"chunked":false`)
}

func (h head) encode() []byte {
	line, _ := json.Marshal(h) // fails only after the year 9999
	return append(append(line, '\n'), h.tail...)
}

// decode takes the results of a read of a head's key.
func (b Bucket) decode(item kv.Item, err error) (head, error) {
	if err != nil {
		return head{}, err
	}
	line, tail, _ := bytes.Cut(item.Value, []byte("\n"))
	h := head{
		name:     strings.TrimPrefix(item.Key, b.headKey("")),
		revision: item.ModRevision,
		lease:    item.Lease,
		tail:     tail,
	}
	// Without the signature, a table's JSON record would pass for a head.
	if json.Unmarshal(line, &h) != nil || !bytes.HasPrefix(line, h.signature()) {
		return head{}, refuse(kv.ErrUndecodable, "there is no blob in the key "+strconv.Quote(item.Key))
	}
	return h, nil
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
		set := kv.SetOp(b.chunkKey(h.ID, h.Size), b.seal(data[:n]))
		set.Lease = h.lease
		chunks = append(chunks, set)
		data = data[n:]
	}
	h.Size += int64(len(data))
	h.Modified = time.Now().UTC()
	h.tail = b.seal(data)
	return chunks, nil
}
