package timeline

import (
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
)

// reach returns a revision above all that the clusters in the archive have issued, as far as their claims and objects
// tell. It is above those in the archive whatever the clocks say.
func (c *catalog) reach(now time.Time) datadir.Reach {
	highest := datadir.Reach{Millis: now.UnixMilli()}
	note := func(r datadir.Reach) { highest.Revision = max(highest.Revision, r.Founded().At(now).Revision) }
	for _, claim := range c.claims.list {
		if claim.Reach.Revision != 0 {
			note(claim.Reach)
		}
	}
	for _, t := range c.timelines {
		for _, o := range t.objects() {
			note(datadir.Reach{Revision: o.revision, Millis: o.at.time().UnixMilli()})
		}
	}
	return highest
}
