package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
)

const versionsShown = 10

// keyPage contains the data for the page of one key.
type keyPage struct {
	form
	Hex      bool
	Expiry   string    // when the first version expires, if it is the key's newest and has a lease
	Versions []version // newest first
	Older    replkv.Revision
	End      string // why there are no older versions
}

// version is one version of a key.
type version struct {
	replkv.Item
	Shown shownValue
}

// show shows a key with its earlier versions.
func (b *browser) show(w http.ResponseWriter, r *http.Request, top header) {
	p := &keyPage{
		form: parseForm(r, top),
		Hex:  !slices.Contains([]string{"", "0", "false"}, input.Switch(strings.ToLower(r.FormValue("hex")))),
	}
	if p.Error == "" {
		p.fail(b.versions(r.Context(), p))
	}
	if len(p.Versions) > 0 {
		p.Expiry = b.expiry(r.Context(), p.Versions[0].Item, top.Note == "")
	}
	render(w, "key", p)
}

// get reads a key at a revision, unless the key is hidden.
func (b *browser) get(ctx context.Context, key string, rev replkv.Revision) (replkv.Item, error) {
	if b.hide(key) {
		return replkv.Item{}, replkv.ErrNotFound
	}
	return b.local.Get(ctx, key, replkv.AtRevision(rev))
}

// versions reads the newest version first. It finds each earlier version by reading at the revision
// just before the later version was written.
func (b *browser) versions(ctx context.Context, p *keyPage) error {
	rev := p.at
	for size := 0; len(p.Versions) < versionsShown && size <= readBytes; {
		item, err := b.get(ctx, p.Key, rev)
		if errors.Is(err, replkv.ErrCompacted) && len(p.Versions) > 0 {
			p.End = "Older versions are no longer kept."
			return nil
		}
		if err != nil {
			return err
		}
		p.Versions = append(p.Versions, version{item, showValue(item, p.Hex, maxJSONBytes)})
		if item.Version == 1 {
			p.End = fmt.Sprintf("The key was created at revision %d.", item.CreateRevision)
			return nil
		}
		size += len(item.Value)
		rev = item.ModRevision - 1
	}
	p.Older = rev
	return nil
}

// expiry says when a version of a key expires. It returns "" if the version has no lease, or has
// been replaced. Only the leader knows the time, and askLeader is false if it has just failed to answer.
func (b *browser) expiry(ctx context.Context, item replkv.Item, askLeader bool) string {
	const unknown = "This key has a TTL or a lease. The time that it has left is unknown, because the leader has not answered."
	if item.Lease == 0 {
		return ""
	}
	if newest, err := b.get(ctx, item.Key, 0); err != nil || newest.Lease != item.Lease {
		return ""
	}
	if !askLeader {
		return unknown
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	lease, err := b.db.TimeToLive(ctx, item.Lease)
	switch {
	case errors.Is(err, replkv.ErrLeaseNotFound):
		return "This key has expired."
	case err != nil:
		return unknown
	}
	now := time.Now()
	return "This key expires " + timeText(now.Add(lease.Remaining), now) + ", unless it is renewed."
}
