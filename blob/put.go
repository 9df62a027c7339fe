package blob

import (
	"context"
	"crypto/rand"
	"io"

	"github.com/replkv/replkv/kv"
)

// Put reads source until io.EOF, and then creates or replaces the blob at one revision. Until then,
// readers see the previous version. Put holds one chunk of 256 KiB at a time. If ctx has no
// deadline, the store's timeout applies to each request, and not to the whole call. ctx cannot
// interrupt a Read of source.
//
// Put accepts kv.IfAbsent, kv.IfRevision, kv.WithLease and kv.TTL, and returns
// kv.ErrInvalidArgument for other options. A TTL runs from the first write, so it must cover the
// upload. Put returns:
//
//   - kv.ErrConflict if a condition does not hold. Put checks it before it reads source, and again
//     at the end.
//   - The error of source, including io.ErrUnexpectedEOF.
//   - kv.ErrTooLarge if source needs more than 32,768 chunks, which hold 8 GiB.
//   - kv.ErrLeaseNotFound if the upload has outlasted its lease, or if Sweep has removed it because
//     the store was unreachable for a minute.
//
// Only a failure of the last request can have an unknown outcome. The blob is then either the
// previous version or the whole new one. To retry, pass the source from its start.
//
// A failed Put spends up to 3 s on removing its upload, even if ctx is done. It leaves the upload
// to Sweep if that fails.
func (b Bucket) Put(ctx context.Context, name string, source io.Reader, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, name, source, false, opts)
}

// Create is like Put, but stores an empty blob that accepts Append until Finish. It replaces a blob
// of that name, unless you pass kv.IfAbsent.
func (b Bucket) Create(ctx context.Context, name string, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, name, io.MultiReader(), true, opts) // without parts, the source is empty
}

func (b Bucket) put(ctx context.Context, name string, source io.Reader, growing bool, opts []kv.SetOption) (Info, error) {
	r, err := b.replace(ctx, name, optionsOf(opts))
	if err != nil {
		return Info{}, err
	}
	defer r.endUpload(ctx)
	r.ID = rand.Text()
	r.Lease = r.options.Lease
	r.Growing = growing

	ops, err := r.upload(ctx, source)
	if err != nil {
		return Info{}, notDone(err)
	}
	results, err := r.commit(ctx, append(r.setAndGet(heads+name, r.encode()), ops...)...)
	if err != nil {
		return Info{}, err
	}
	stored := results[1].Items[0]
	r.Revision = stored.ModRevision
	r.Lease = stored.Lease
	return r.Info, nil
}
