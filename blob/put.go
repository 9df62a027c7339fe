package blob

import (
	"bytes"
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
//   - kv.ErrTooLarge if source has more than 8 GiB.
//   - kv.ErrLeaseNotFound if the upload has outlasted its lease, or if Sweep has removed it because
//     the store was unreachable for a minute.
//
// Only a failure of the last request can have an unknown outcome. The blob is then either the
// previous version or the whole new one. To retry, pass the source from its start.
//
// A failed Put spends up to 3 s on removing its upload, even if ctx is done. It leaves the upload
// to Sweep if that fails.
func (b Bucket) Put(ctx context.Context, name string, source io.Reader, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, head{name: name}, source, optionsOf(opts))
}

// Create is like Put, but stores an empty blob that accepts Append until Finish. It replaces a blob
// of that name, unless you pass kv.IfAbsent.
func (b Bucket) Create(ctx context.Context, name string, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, head{name: name, Growing: true}, new(bytes.Reader), optionsOf(opts))
}

func (b Bucket) put(ctx context.Context, h head, source io.Reader, o kv.SetOptions) (Info, error) {
	if err := o.Validate(); err != nil {
		return Info{}, notDone(err)
	}
	if o.KeepLease || o.Prev != nil {
		return Info{}, refuse(kv.ErrInvalidArgument, "a blob supports neither KeepLease nor ReturnPrevTo")
	}
	old, err := b.current(ctx, h.name, o)
	if err != nil {
		return Info{}, err
	}
	h.ID = rand.Text()
	h.lease = o.Lease
	u := upload{
		Bucket: b,
		head:   h,
		ttl:    o.TTL,
	}
	defer u.end(ctx)

	ops, err := u.send(ctx, source)
	if err != nil {
		return Info{}, notDone(err)
	}
	results, err := b.replace(ctx, old, o, u.guard, append(ops, u.setWithLease(b.headKey(h.name), u.encode())...)...)
	if err != nil {
		return Info{}, err
	}
	stored := results[len(ops)+1].Items[0]
	u.revision = stored.ModRevision
	u.lease = stored.Lease
	return u.info(), nil
}
