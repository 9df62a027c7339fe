package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// This file finds the timeline that a writer goes on with, and claims it. own.go has the decisions.

var errNotClaimed = errors.New("no leader has claimed a timeline that this member's log continues")

// begin finds the cluster's timeline, and the point from which it goes on.
func (w *writer) begin(ctx context.Context) error {
	all, err := w.claims(ctx)
	if err != nil {
		return err
	}
	own, tip, err := w.findOwn(ctx, all)
	if err != nil {
		return err
	}
	if all.Retired[own.Timeline] {
		w.entered(own.Timeline)
		return catalog.RetiredAlarm(own.Timeline).Err
	}
	if w.key == catalog.NoKey && !w.cfg.Archive.Unencrypted {
		if err := checkPlain(ctx, w.reader, all, tip, own.Origin); err != nil {
			return err
		}
	}
	empty := tip.Furthest() == nil
	if empty && w.leads() {
		if own, err = w.claimEmpty(ctx, all, own); err != nil || own == nil {
			return err
		}
	}
	if end := tip.Furthest(); !empty && w.leads() {
		//lint:ignore SA1019 replkv itself may use it
		if sum, err := w.cfg.State.ChainAt(end.Index); err == nil && catalog.ChainOf(sum[:]) != end.Chain {
			w.distrust(end.Index)
		}
	}
	c, p, err := w.review(ctx, own)
	if err != nil {
		return err
	}
	t := c.Listed[own.Timeline]
	if p == nil && w.leads() && (w.missed || !empty) {
		w.cfg.Logger.Warn("the archive has lost an object; adding a new base", "problem", t.Missing(t.Stretches()))
		if w.missed {
			w.update(func(s *archive.Status) { s.Gaps++ })
		}
	}
	w.claim, w.missed, w.examined = own, false, map[string]bool{}
	w.log = w.restored().logAfter(own.Origin, w.cfg.Log)
	for _, o := range tip.Objects() {
		w.examined[o.Name] = true
	}
	if foreign, err := w.hasForeign(ctx, t); err != nil || foreign { // it has appeared between the two listings
		w.claim = nil
		return cmp.Or(err, errors.New("a copy of this cluster has begun to write into its timeline"))
	}
	if p != nil {
		if w.head = p.End(); w.head.Kind == catalog.Base { // the writes during its upload may be missing
			w.update(func(*archive.Status) { w.basedAt = time.Now() })
		}
	}
	w.adopt(p)
	w.listed(c)
	w.successorIn(all)
	w.entered(own.Timeline)
	return nil
}

// findOwn returns the claim and the contents of the timeline that this cluster continues or begins.
func (w *writer) findOwn(ctx context.Context, all catalog.Claims) (*catalog.Claim, *catalog.Contents, error) {
	if w.leads() && w.cfg.Directories() == nil { // no claim might match, so this would begin another timeline
		return nil, nil, errors.New("the cluster has not recorded the directories of a majority of its voters yet")
	}
	witnesses := w.witnesses()
	candidates, err := w.candidates(ctx, all, witnesses, 0)
	if err == nil && len(candidates) > 0 && w.leads() {
		err = w.confirm(ctx) // they may have objects from a later leader
	}
	if err != nil {
		return nil, nil, err
	}
	h := w.history(w.leads())
	x, ok := h.choose(candidates, w.remembered())
	own := &catalog.Claim{Timeline: catalog.Digest("timeline", witnesses, w.term), Origin: w.restored().Origin}
	if name := w.jointTimeline(own.Origin); name != "" {
		own.Timeline = name
	}
	switch {
	case x != nil && ok && (w.leads() || x.certain()):
		return x.claim, x.tip, nil
	case !w.leads():
		if name := w.remembered(); x == nil && name != "" && own.Origin.Timeline != "" { // the next restore has deleted its claim
			w.update(func(*archive.Status) { w.successor = all.Successor(&catalog.Contents{Name: name, Origin: own.Origin}) })
		}
		return nil, nil, errNotClaimed
	case x != nil:
		own = h.split(x, witnesses, w.term)
		w.cfg.Logger.Warn("this cluster's log does not continue its timeline, so its disks were copied or set back; beginning a branch",
			"timeline", x.claim.Timeline, "branch", own.Timeline)
	}
	return own, all.Contents(own.Timeline), nil
}

// jointTimeline returns the name that every leader of a restored cluster gives its timeline, or "" if there is no such name.
// With it, the first writes need not wait until a listing has shown the claim.
func (w *writer) jointTimeline(o catalog.Origin) string {
	lineage := w.cfg.State.State().Lineage()
	if !o.Joins() || lineage == [16]byte{} {
		return ""
	}
	return catalog.Digest("timeline", lineage, o.Timeline, o.Joint)
}

// claimEmpty claims a timeline that has no data. It returns nil if it has withdrawn the claim, because a late listing has hidden
// that of an earlier leader. A listing that shows this leader's claim shows that one, too.
func (w *writer) claimEmpty(ctx context.Context, all catalog.Claims, c *catalog.Claim) (*catalog.Claim, error) {
	witnesses := w.witnesses()
	if len(all.InUse()) > 0 && c.Name == "" && c.Origin.Timeline == "" {
		w.cfg.Logger.Warn("the archive contains another cluster; a restore will have to name the timeline", "timeline", c.Timeline)
	}
	err := w.putClaim(ctx, *c)
	own := w.claim
	if w.claim = nil; err != nil || len(all.Of(witnesses)) > 0 || c.Timeline == w.jointTimeline(c.Origin) {
		return own, err
	}
	for began, pause := time.Now(), 100*time.Millisecond; ; pause = min(2*pause, time.Second) {
		all, err := w.claims(ctx)
		switch {
		case !all.Has(own.Name):
		case len(all.Of(witnesses)) > 1:
			return nil, w.bucket.delete(ctx, own.Name)
		default:
			return own, nil
		}
		if time.Since(began) > checkInterval || wait.Pause(ctx, nil, pause) != nil {
			return nil, cmp.Or(err, fmt.Errorf("%s was stored, but is not listed", own.Name))
		}
	}
}

// entered publishes the cluster's timeline.
func (w *writer) entered(timeline string) {
	if w.Status().Timeline != timeline {
		w.update(func(s *archive.Status) { s.Timeline, w.memo.Timeline = timeline, timeline })
		wait.Wake(w.claimed)
	}
}

// claimOutdated reports whether the claim lacks something that this leader knows, or has been lost or damaged.
func (w *writer) claimOutdated() bool {
	c, st, witnesses := w.claim, w.cfg.State.State(), w.witnesses()
	all, listedAt := w.knownClaims()
	if st.Format() >= command.Format4 && st.Lineage() != [16]byte{} { // all members look for that, so a join needs no claim
		witnesses = []string{catalog.Witness(st.Lineage())}
	}
	lost := !all.Shows(c) && (time.Since(w.claimAt) > 2*checkInterval || listedAt.After(w.claimAt) && slices.Contains(all.Damaged, c.Name))
	challenged := listedAt.Sub(w.claimAt) > checkInterval/2 && all.Challenged(c.Timeline)
	return lost || challenged || !c.Names(witnesses) || c.Origin.Timeline == "" && w.restored().Timeline != "" || c.Retention != w.retention(c.Retention) ||
		c.Version < layoutFor(st.Format())
}

// putClaim claims a timeline, and confirms that this member was still the leader afterwards. So every later
// leader finds this claim, and none of a higher term names another timeline.
func (w *writer) putClaim(ctx context.Context, c catalog.Claim) error {
	st, cluster := w.cfg.State.State(), w.cfg.Cluster()
	c.Term, c.Witnesses, c.Origin = w.term, w.witnesses(), cmp.Or(c.Origin, w.restored().Origin) // only members that were restored know the origin
	c.Retention, c.Version, c.Index, c.Seal = w.retention(c.Retention), layoutFor(st.Format()), 0, 0
	if c.Reach = datadir.ReachOf(st); c.Origin.Joins() {
		c.Cluster, c.First = cluster[:], kv.Revision(hidden.Of(&st).FirstRevision)
	}
	if entry := new(raft.Log); w.cfg.Log.GetLog(st.Index, entry) == nil {
		c.Index, c.Seal = st.Index, catalog.SealOf(entry)
	}
	if err := putClaim(ctx, w.bucket, &c); err != nil {
		return err
	}
	if err := w.confirm(ctx); err != nil {
		return err
	}
	w.claim, w.claimAt = &c, time.Now()
	w.entered(c.Timeline)
	return nil
}
