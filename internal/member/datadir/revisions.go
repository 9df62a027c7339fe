package datadir

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// This file chooses the first revision of a restored cluster. The same data may have been restored
// before, and clients may remember revisions of that cluster. So the choice rises with the time,
// faster than any cluster writes.
//
// The leader chooses, because the members may have been restored at different times. Only local
// reads are served before its first command. They see the revision of the bootstrap, which that
// command compacts.

const (
	// revisionsPerMilli is three times the best measured rate of writes. JSON numbers are exact
	// only up to 2^53, which leaves space for 1,000 restores in a row of data that is a year old
	// each time.
	revisionsPerMilli = 250
	// clockSkew is how far the clock of a restored cluster may be behind that of the old one.
	clockSkew = 24 * time.Hour
	// maxAge keeps one absurd clock from using up the revisions.
	maxAge = 25 * 365 * 24 * time.Hour
	// undated stands for the time of data that has none, such as an import. It precedes every
	// release with format 4.
	undated = 1_767_225_600_000 // 2026-01-01
)

// Reach is a revision that some cluster may have had at some time.
type Reach struct {
	Revision kv.Revision `json:"revision"`
	Millis   int64       `json:"unixMilliseconds"`
}

// At returns a revision that the cluster cannot have reached by then.
func (r Reach) At(t time.Time) Reach {
	age := min(max(t.UnixMilli()-r.Millis+clockSkew.Milliseconds(), 0), maxAge.Milliseconds())
	return Reach{min(r.Revision, command.MaxFirstRevision) + kv.Revision(age*revisionsPerMilli), t.UnixMilli()}
}

// Bootstrapped returns the Reach of a cluster that is bootstrapped with the data at r.
func (r Reach) Bootstrapped() Reach {
	return Reach{min(r.Revision, command.MaxFirstRevision) + command.BootstrapGap, r.Millis}
}

// ReachOf returns the revision of a state, and the time of its newest command.
func ReachOf(st store.State) Reach {
	return Reach{st.Revision, int64(min(cmp.Or(st.Clock.Proposed, st.TimeMillis, undated), 1<<62))}
}

// FirstRevision returns the revision at which a bootstrapped state goes on, if its first command is
// proposed now.
func (d *Dir) FirstRevision(bootstrapped store.State, now time.Time) kv.Revision {
	first := ReachOf(bootstrapped).At(now).Revision
	// A newer backup is younger, so all backups of a cluster also count from its beginning, unless
	// that has an absurd time.
	c := &bootstrapped.Clock
	if began := (Reach{kv.Revision(min(c.FirstRevision, command.MaxFirstRevision)), int64(min(c.FirstProposed, 1<<62))}); now.UnixMilli()-began.Millis < maxAge.Milliseconds() {
		first = max(first, began.Bootstrapped().At(now).Revision)
	}
	if r, ok := d.RestoredReach(); ok {
		first = max(first, r.At(now).Revision)
	}
	return first
}

// RestoredReach returns a revision above all that the archive has shown when this directory was
// restored from it. ok is false if it was not.
func (d *Dir) RestoredReach() (r Reach, ok bool) {
	ok = json.Unmarshal(d.note(reachName), &r) == nil
	return r, ok
}

// recordReach stores what a restore from an archive has learned about other clusters.
func (c *Config) recordReach(r Rebuilt) error {
	b, err := json.Marshal(r.Reach)
	if err != nil {
		return err
	}
	return disk.WriteFile(c.FS, c.path(reachName), b)
}
