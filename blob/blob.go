// Package blob stores values of any size, and logs that grow while others read them:
//
//	files := blob.Bucket{Store: db, Prefix: "files/"}
//	info, err := files.Put(ctx, "state.json", request.Body)
//	r, err := files.Open(ctx, "state.json")
//	http.ServeContent(w, request, r.Info.Name, r.Info.Modified, r)
//
// A reader gets one version of a blob, and never a part or a mixture. Every member stores every blob.
package blob

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// The keys below Prefix are:
//
//	n/NAME      the head: a line of JSON, and the blob's last bytes
//	c/ID/END    a chunk, which never changes. END is the offset after it, in 16 hex digits
//	u/ID        an upload whose chunks no head refers to yet. Its value is n/NAME
//	u/ID/alive  expires if that upload's writer has died
const (
	chunkBytes = 256 << 10 // readers rely on this maximum
	tailBytes  = 4 << 10   // a head holds up to this much
	maxChunks  = 1 << 15   // one transaction must be able to delete them
)

// ErrReplaced means that a blob was replaced or deleted, or has expired, while it was being read.
var ErrReplaced = fmt.Errorf("%w: the blob has been replaced or deleted", kv.ErrConflict)

// Bucket is a set of blobs. It owns every key that begins with Prefix.
type Bucket struct {
	Store  kv.KV
	Prefix string
	Cipher *encrypt.Cipher // encrypts the contents; may be nil
}

// Info describes a blob.
type Info struct {
	Name     string      `json:"-"`
	Revision kv.Revision `json:"-"` // of the last change, for IfRevision or an ETag
	Lease    kv.LeaseID  `json:"-"`
	ID       string      `json:"id"` // changes with each Put and Create
	Size     int64       `json:"size"`
	Modified time.Time   `json:"modified"`         // by the writer's clock
	Growing  bool        `json:"growing,omitzero"` // from Create until Finish
}

// head begins with Chunked and ID, because sameChunks compares those bytes.
type head struct {
	Chunked bool `json:"chunked"`
	Info
	Chunks int    `json:"chunks"`
	tail   []byte // as stored
}

func (b Bucket) headKey(name string) string { return b.Prefix + "n/" + name }

func (b Bucket) chunkKey(id string, end int64) string {
	return fmt.Sprintf("%sc/%s/%016x", b.Prefix, id, end)
}

func (b Bucket) deleteChunks(id string) kv.Op {
	return kv.DeleteOp(kv.Prefix(b.Prefix + "c/" + id + "/"))
}

// decode takes the results of a Get.
func (b Bucket) decode(item kv.Item, err error) (h head, _ error) {
	if err != nil {
		return h, err
	}
	line, tail, _ := bytes.Cut(item.Value, []byte("\n"))
	if json.Unmarshal(line, &h) != nil || h.ID == "" {
		h, err = head{}, refused(fmt.Errorf("%w: key %q holds no blob", kv.ErrUndecodable, item.Key))
	}
	h.Name, h.Revision, h.Lease, h.tail = item.Key[len(b.headKey("")):], item.ModRevision, item.Lease, tail
	return h, err
}

func (h *head) encode() []byte {
	h.Chunked, h.Modified = h.Chunks > 0, time.Now().UTC()
	line, _ := json.Marshal(h) // cannot fail
	return append(append(line, '\n'), h.tail...)
}

// plain marks the rare chunk that looks encrypted, so a bucket without a key never returns ciphertext.
var plain, _ = encrypt.New("plain")

func (b Bucket) seal(data []byte) []byte {
	return cmp.Or(b.Cipher, plain).Encrypt(data)
}

func (b Bucket) unseal(data []byte) ([]byte, error) {
	if b.Cipher == nil && !encrypt.IsEncrypted(data) {
		return data, nil // saves a copy
	}
	return cmp.Or(b.Cipher, plain).Decrypt(data)
}

// refused says that the blob is unchanged, whatever has become of a chunk.
func refused(err error) error {
	if e, ok := err.(*kv.Error); ok {
		err = e.Err
	}
	return &kv.Error{Op: "blob", Outcome: kv.OutcomeNotDone, Err: err}
}

// Stat describes a blob, or returns kv.ErrNotFound.
func (b Bucket) Stat(ctx context.Context, name string) (Info, error) {
	h, err := b.decode(b.Store.Get(ctx, b.headKey(name)))
	return h.Info, err
}

// List yields the blobs whose names are in r, like Scan.
func (b Bucket) List(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		for item, err := range kv.Sub(b.Store, b.headKey("")).Scan(ctx, r, opts...) {
			item.Key = b.headKey(item.Key)
			if h, err := b.decode(item, err); !yield(h.Info, err) {
				return
			}
		}
	}
}

// Delete deletes a blob with all its chunks at one revision. A missing blob is no error.
func (b Bucket) Delete(ctx context.Context, name string, conditions ...kv.WriteCondition) error {
	o := conditionOf(conditions)
	old, err := b.replaceable(ctx, name, o)
	if err == nil {
		_, err = b.replace(ctx, name, old, o, kv.Txn{Then: []kv.Op{kv.DeleteOp(kv.Key(b.headKey(name)))}})
	}
	return err
}

func conditionOf(conditions []kv.WriteCondition) (o kv.SetOptions) {
	for _, c := range conditions {
		c.ApplySet(&o)
	}
	return o
}

// replaceable returns the head that a write would replace. Its ID is empty if there is no blob.
func (b Bucket) replaceable(ctx context.Context, name string, o kv.SetOptions) (head, error) {
	old, err := b.decode(b.Store.Get(ctx, b.headKey(name)))
	switch {
	case name == "":
		return old, refused(fmt.Errorf("%w: the name is empty", kv.ErrInvalidArgument))
	case err != nil && !errors.Is(err, kv.ErrNotFound) && !errors.Is(err, kv.ErrUndecodable):
		return old, refused(err)
	case o.Conditional && old.Revision != o.IfRevision:
		return old, refused(kv.ErrConflict)
	}
	return old, nil
}
