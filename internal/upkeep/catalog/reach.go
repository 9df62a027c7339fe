package catalog

import (
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
)

// Reach returns a revision above all that the clusters in the archive have issued, as far as their claims and objects
// tell. It is above those in the archive whatever the clocks say.
func (c *Catalog) Reach(now time.Time) datadir.Reach {
	highest := datadir.Reach{Millis: now.UnixMilli()}
	note := func(r datadir.Reach) { highest.Revision = max(highest.Revision, r.Founded().At(now).Revision) }
	for _, claim := range c.Claims.List {
		if claim.Reach.Revision != 0 {
			note(claim.Reach)
		}
	}
	for _, t := range c.Timelines {
		for _, o := range t.Objects() {
			note(datadir.Reach{Revision: o.Revision, Millis: o.At.Time().UnixMilli()})
		}
	}
	return highest
}
