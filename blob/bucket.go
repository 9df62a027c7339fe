package blob

import (
	"context"
	"iter"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// Bucket is a set of named blobs. It has no state of its own, so any number of goroutines and
// processes may use the same blobs.
type Bucket struct {
	// Store is a DB, a Client, a Sub or a wrapper of those. If it makes reads stale, Open, Stat and
	// List may return an earlier version. Writes and their conditions always see the newest one.
	Store kv.KV
	// Prefix begins each of the bucket's keys, and should end with a separator such as "/". The
	// bucket owns the keys below Prefix+"n/", Prefix+"c/" and Prefix+"u/", and touches no others.
	Prefix string
	// Cipher encrypts the contents, but neither names nor sizes. If it is nil, the contents are plain.
	Cipher *encrypt.Cipher
}

// Info describes one version of a blob.
type Info struct {
	Name     string      `json:"name,omitzero"`
	ID       string      `json:"id"`                // random; changes with each Put and Create, but not with Append
	Revision kv.Revision `json:"revision,omitzero"` // of the last change, for kv.IfRevision or an ETag
	Lease    kv.LeaseID  `json:"lease,omitzero"`    // 0 unless the blob expires; KeepAliveOnce renews it
	Size     int64       `json:"size"`              // in bytes
	Modified time.Time   `json:"modified"`          // of the last change, in UTC and by the writer's clock
	Growing  bool        `json:"growing,omitzero"`  // true from Create until Finish
}

// Stat describes a blob, or returns kv.ErrNotFound. It needs no encryption key.
func (b Bucket) Stat(ctx context.Context, name string) (Info, error) {
	if err := b.checkName(name); err != nil {
		return Info{}, err
	}
	h, err := decode(b.keys().Get(ctx, heads+name))
	return h.Info, err
}

// List yields the blobs whose names are in r, in the order of their names and at one revision. It
// accepts the options of Scan, except kv.KeysOnly, and needs no encryption key.
//
// For a key that holds no blob, List yields kv.ErrUndecodable and goes on. Any other error is the
// last pair.
func (b Bucket) List(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		for item, err := range kv.Sub(b.keys(), heads).Scan(ctx, r, opts...) {
			item.Key = heads + item.Key
			h, err := decode(item, err)
			if !yield(h.Info, err) {
				return
			}
		}
	}
}
