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
	_, err := concurrently(s.withoutPlainDeletions(ctx, t.Then), func(op kv.Op) error {
		key, _ := op.Range.Single()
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

// withoutPlainDeletions returns ops without the deletions of keys that are known not to be heads. One
// request examines them all. If it fails, prepareHead reads each key.
func (s blobStore) withoutPlainDeletions(ctx context.Context, ops []kv.Op) (rest []kv.Op) {
	var deletions, tests []kv.Op
	for _, op := range ops {
		if key, _ := op.Range.Single(); op.Kind != kv.OpDelete {
			rest = append(rest, op)
		} else if strings.Contains(key, "n/") {
			deletions = append(deletions, op)
			tests = append(tests, kv.TxnOp(kv.Txn{If: ValueBegins(key, `{"chunked":`)}))
		}
	}
	if tests == nil {
		return rest
	}
	res, err := s.KV.Txn(ctx, kv.Txn{Then: tests})
	for i, op := range deletions {
		if err != nil || res.Results[i].Txn.Succeeded {
			rest = append(rest, op)
		}
	}
	return rest
}

// checkChunks refuses a chunk that overlaps a different one of a blob in the cluster, because readers would
// get a mixture. A growing blob keeps its ID, so after a restore it can have two continuations.
//
// If no blob has that ID, the keys may be the application's own, so only a head that refers to them is refused.
func (l *Loader) checkChunks(ctx context.Context, records []Record) error {
	var buckets sync.Map // from a prefix to the function that reads its IDs once
	_, err := concurrently(records, func(r Record) error {
		if !isChunk(r.Key, r.Value) {
			return nil
		}
		folder, start := startOf(r.Key, r.Value)
		for other, err := range l.DB.Scan(ctx, kv.Prefix(folder).After(start), kv.Limit(1)) {
			if err != nil {
				return unlessDenied(err)
			}
			if _, start := startOf(other.Key, other.Value); start >= r.Key || bytes.Equal(other.Value, r.Value) {
				return nil
			}
			l.mixedFolders.Store(folder, true)
			bucket, id := splitPart(r.Key)
			ids, _ := buckets.LoadOrStore(bucket, sync.OnceValues(func() (map[string]bool, error) { return idsInUse(ctx, l.DB, bucket) }))
			if inUse, err := ids.(func() (map[string]bool, error))(); !inUse[id] {
				return err
			}
			return fmt.Errorf(`%v: %w: the blob with the ID in %q has other content in the cluster; `+
				`find it with "replkv blob ls -o json", and delete it with "replkv blob rm"`, r, kv.ErrConflict, folder)
		}
		return nil
	})
	return err
}

// idsInUse returns the IDs of a bucket's uploads and blobs. Only these tell the keys of a blob from other keys
// of the same form. The uploads are read first, so that one which commits in between is not missed.
func idsInUse(ctx context.Context, db kv.KV, bucket string) (map[string]bool, error) {
	ids := map[string]bool{}
	for _, folder := range []string{"u/", "n/"} {
		for item, err := range db.Scan(ctx, kv.Prefix(bucket+folder)) {
			if unlessDenied(err) != nil {
				return nil, err
			}
			if folder == "n/" {
				ids[parseHead(item.Value).ID] = true
			} else if bytes.HasPrefix(item.Value, []byte("n/")) {
				ids[item.Key[len(bucket+folder):]] = true
			}
		}
	}
	return ids, nil
}

// unlessDenied drops a refusal to read. The user of a bucket may read all of it, so the keys are not a bucket's.
func unlessDenied(err error) error {
	if errors.Is(err, kv.ErrPermissionDenied) {
		return nil
	}
	return err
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
	complete, err := s.requireChunks(ctx, key, kept)
	if err != nil {
		if errors.Is(err, kv.ErrConflict) && op.Lease != 0 { // the chunks may have expired
			_, ended := s.loader.presumed(ctx, op.Lease)
			err = cmp.Or(ended, err)
		}
		return t, err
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
	t.If = append(t.If, complete...)
	return t, err
}

// requireChunks checks that a head's chunks exist, and returns a condition that fails if they are deleted
// afterwards. Sweep can do that without changing a head.
func (s blobStore) requireChunks(ctx context.Context, key string, h head) ([]kv.Compare, error) {
	folder, n, err := s.findChunks(ctx, key, h)
	if err != nil || h.Chunks == 0 {
		return nil, err
	}
	if n < h.Chunks {
		return nil, fmt.Errorf("%w: the blob has %d of its %d chunks, which must come before this key in the input; "+
			"if a program has just replaced the blob, repeat the command", kv.ErrConflict, n, h.Chunks)
	}
	last := keyAt(folder, h.lastEnd)
	found, err := s.Count(ctx, kv.Key(last))
	if _, mixed := s.loader.mixedFolders.Load(folder); err == nil && (mixed || found == 0 || n > h.Chunks) {
		err = fmt.Errorf(`%w: the chunks in %q do not fit the blob; if "replkv blob ls -o json" has no blob with that ID, `+
			`delete them with "replkv del --prefix", and repeat the command`, kv.ErrConflict, folder)
	}
	return []kv.Compare{kv.Exists(last)}, err
}

// findChunks returns the folder of a head's chunks, and how many of them exist. Both the bucket's prefix and
// the blob's name may contain "n/", so findChunks tries each place.
func (s blobStore) findChunks(ctx context.Context, key string, h head) (folder string, n int64, err error) {
	for i := range key {
		if h.Chunks > 0 && strings.HasPrefix(key[i:], "n/") {
			folder = key[:i] + "c/" + h.ID + "/"
			n, err = s.Count(ctx, kv.Between(folder, keyAt(folder, h.Size+1)))
			if n > 0 || unlessDenied(err) != nil {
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
