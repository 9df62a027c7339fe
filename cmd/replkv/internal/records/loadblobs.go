package records

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/replkv/replkv/kv"
)

// blobStore keeps blobs whole while a bulk writer writes their keys. It replaces a head as package blob
// does: only when all of its chunks are there, and in one transaction with the deletion of the
// chunks that only the old head needs. So a reader gets the old blob or the new one, also if the load stops.
//
// It relies on two properties of the bulk writer. If a batch is refused with ErrConflict, the writer
// divides it, and repeats the write at fault after all earlier ones. So a head waits for its chunks. And if
// a condition fails that the writer has not set, it sends the batch again.
type blobStore struct {
	kv.KV
	loader *Loader
}

// Txn implements kv.KV for the batches of a bulk writer.
func (s blobStore) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	asked := len(t.Else)
	var mu sync.Mutex // protects t
	_, err := concurrently(t.Then, func(op kv.Op) error {
		key, _ := op.Range.Single()
		if isChunk(key, op.Value) {
			return s.checkChunk(ctx, key, op.Value)
		}
		more, err := s.prepareHead(ctx, key, op)
		mu.Lock()
		defer mu.Unlock()
		t.If = append(t.If, more.If...)
		t.Then = append(t.Then, more.Then...)
		t.Else = append(t.Else, more.Else...)
		return err
	})
	if err != nil {
		return kv.TxnResult{}, &kv.Error{Outcome: kv.OutcomeNotDone, Err: err}
	}
	res, err := s.KV.Txn(ctx, t)
	res.Results = res.Results[:min(asked, len(res.Results))] // the writer reads only those of its own Else
	return res, err
}

// checkChunk refuses a chunk that overlaps a different one in the cluster, because readers would get a
// mixture. A growing blob keeps its ID, so after a restore it can have two continuations.
func (s blobStore) checkChunk(ctx context.Context, key string, value []byte) error {
	folder, start := startOf(key, value)
	for other, err := range s.Scan(ctx, kv.Prefix(folder).After(start), kv.Limit(1)) {
		if err != nil {
			return err
		}
		if _, start := startOf(other.Key, other.Value); start < key && !bytes.Equal(other.Value, value) {
			return fmt.Errorf(`%w: the blob with the ID in %q has other content in the cluster; `+
				`find it with "replkv blob ls -o json", and delete it with "replkv blob rm"`, kv.ErrConflict, folder)
		}
	}
	return nil
}

// prepareHead returns what a batch needs in addition if op writes or deletes a head. The branch Else runs if IfAbsent
// leaves the cluster's head alone.
func (s blobStore) prepareHead(ctx context.Context, key string, op kv.Op) (t kv.Txn, _ error) {
	kept := parseHead(op.Value)
	deletes := op.Kind == kv.OpDelete
	if kept.start == "" && !deletes || !strings.Contains(key, "n/") {
		return t, nil
	}
	// This comes before the count, so that the conditions fail if a program deletes the counted chunks.
	item, err := s.Get(ctx, key)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return t, err
	}
	gone := parseHead(item.Value)
	if deletes && gone.start == "" {
		return t, nil
	}
	stays := s.loader.IfAbsent && err == nil && !deletes
	if gone.encrypted && !kept.encrypted && !stays && !deletes && !s.loader.Force {
		return t, fmt.Errorf("%w: the blob is encrypted, and the command would store plain text, which the application may be unable to read; "+
			"give --force to replace it", kv.ErrInvalidArgument)
	}
	_, n, err := s.findChunks(ctx, key, kept)
	if n < kept.Chunks {
		if err == nil && op.Lease != 0 { // the chunks may have expired
			_, err = s.loader.presumed(ctx, op.Lease)
		}
		return t, cmp.Or(err, fmt.Errorf("%w: the blob has %d of its %d chunks, which must come before this key in the input; "+
			"if a program has just replaced the blob, repeat the command", kv.ErrConflict, n, kept.Chunks))
	}
	t.If = ValueBegins(key, gone.start) // unlike the revision, this survives a busy appender
	if gone.start == "" || stays && gone.ID == kept.ID {
		t.If = []kv.Compare{kv.RevisionIs(key, item.ModRevision)}
	}
	if stays {
		gone, kept = kept, gone
	}
	if gone.ID != kept.ID { // otherwise they are two states of a growing blob, which share their first chunks
		kept.Size = 0
	}
	folder, n, err := s.findChunks(ctx, key, gone)
	if n > 0 {
		t.Then = []kv.Op{kv.DeleteOp(kv.Prefix(folder).After(keyAt(folder, kept.Size)))}
	}
	if stays {
		return kv.Txn{Else: []kv.Op{kv.TxnOp(t)}}, err
	}
	return t, err
}

// findChunks returns the folder of a head's chunks, and how many of them exist. Both the bucket's prefix and
// the blob's name may contain "n/", so findChunks tries each place.
func (s blobStore) findChunks(ctx context.Context, key string, h head) (folder string, n int64, err error) {
	for i := range key {
		if h.Chunks > 0 && strings.HasPrefix(key[i:], "n/") {
			folder = key[:i] + "c/" + h.ID + "/"
			n, err = s.Count(ctx, kv.Between(folder, keyAt(folder, h.Size+1)))
			if n > 0 || err != nil && !errors.Is(err, kv.ErrPermissionDenied) {
				break
			}
		}
	}
	return folder, n, err
}

// ValueBegins returns conditions that hold if a key's value continues prefix.
func ValueBegins(key, prefix string) []kv.Compare {
	first, end, _ := kv.Prefix(prefix).Bounds()
	above := kv.ValueIs(key, []byte(first))
	above.Is = kv.Greater
	below := kv.ValueIs(key, []byte(end))
	below.Is = kv.Less
	return []kv.Compare{above, below}
}
