package catalog

import (
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
)

// RevisionUpperBound returns a revision above all revisions that the clusters in the archive have
// issued, as far as their owner records and objects show. It is above the archived revisions even
// if clocks are wrong.
func (c *Catalog) RevisionUpperBound(now time.Time) datadir.Reach {
	highest := datadir.Reach{Millis: now.UnixMilli()}
	note := func(r datadir.Reach) { highest.Revision = max(highest.Revision, r.Bootstrapped().At(now).Revision) }
	for _, record := range c.Metadata.Records {
		if record.RevisionBound.Revision != 0 {
			note(record.RevisionBound)
		}
	}
	for _, t := range c.Timelines {
		for _, o := range t.Objects() {
			note(datadir.Reach{Revision: o.Revision, Millis: o.At.Time().UnixMilli()})
		}
	}
	return highest
}
