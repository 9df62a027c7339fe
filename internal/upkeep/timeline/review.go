package timeline

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// review lists what a restore of the cluster's newest point would read, and returns that plan, which may be nil. It also
// delivers the member's doubt. own is the cluster's claim, which a listing may not show yet.
func (u *Uploader) review(ctx context.Context, own *catalog.Claim) (*catalog.Catalog, *catalog.Plan, error) {
	all, _ := u.knownClaims()
	c, err := u.reader.lineage(ctx, all.WithOwn(own), own.Timeline)
	if err != nil {
		return nil, nil, err
	}
	t := c.Listed[own.Timeline]
	p, doubt := catalog.PlanNewest(t), u.doubt()
	if t.Doubt < doubt && (p == nil || p.Root().Base.Index <= doubt) {
		if err := u.bucket.putBytes(ctx, catalog.DoubtName(t.Name, doubt), catalog.Mark); err != nil {
			return nil, nil, err
		}
		t.Doubt = doubt
	}
	u.update(func(*archive.Status) { u.told = max(u.told, doubt) })
	return c, p, nil
}

// conclude publishes what follows from the plan for the cluster's newest point. p is nil if there is none, or if the
// cluster's writes cannot follow it.
func (u *Uploader) conclude(own *catalog.Claim, p *catalog.Plan) {
	if p != nil {
		u.keys.need(p.Objects(), true)
	}
	u.update(func(*archive.Status) {
		if u.exposed = p.Exposure(); p != nil && p.Root().Base.Index > u.memo.Doubt {
			u.memo.Doubt = 0
		}
		u.excusedUntil = time.Time{}
		restored := own.Origin.Timeline != "" && !own.Origin.Joins() && !own.Split
		u.unbased, u.looked = p == nil && (u.unbased || restored && !u.looked), true
	})
}

// doubt returns the index up to which this member doubts the bases, or 0.
func (u *Uploader) doubt() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.memo.Doubt
}

// distrust puts the bases up to an index in doubt.
func (u *Uploader) distrust(index uint64) {
	u.update(func(*archive.Status) { u.memo.Doubt = max(u.memo.Doubt, index) })
}

// noteDifference turns the directory's record of a difference into a doubt. It returns false if there is none.
func (u *Uploader) noteDifference() bool {
	differed := u.cfg.Dir.HasDiffered()
	if differed {
		u.distrust(u.cfg.State.State().Index)
	}
	return differed
}

// keepsDoubt reports whether only this member may know of its doubt.
func (u *Uploader) keepsDoubt() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.memo.Doubt > u.told
}

// unsure reports whether the member should review the archive again soon.
func (u *Uploader) unsure() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.exposed != nil || u.memo.Doubt != 0 || errors.Is(u.errs[proofTask], errNoKey)
}
