package datadir

import "github.com/replkv/replkv/store/disk"

// Mark is an empty file that says what a member still waits for, so that a restart does not end the
// wait.
type Mark string

// These are the marks.
const (
	AwaitsVoters Mark = "awaits-voters" // its cluster was restored, and has never had all its voters
	NeverReady   Mark = "never-ready"   // it has not been ready since it joined, and was held at the latest look
	FewVoters    Mark = "few-voters"    // voters yield their votes, and too few have taken their place since
	everDiverged Mark = "has-differed"  // see Dir.HasDiffered
)

// downtimeName is an empty file; see Dir.CountDowntime.
const downtimeName = "counts-downtime"

// CountsDowntime reports whether CountDowntime has succeeded for this directory, in any run.
func (d *Dir) CountsDowntime() bool { return d.countsDowntime.Load() }

// CountDowntime records that later starts count their downtime against keys with a TTL. Releases up
// to v0.10.0 ignore the record.
func (d *Dir) CountDowntime() error {
	err := disk.Mark(d.cfg.FS, d.cfg.path(downtimeName))
	d.countsDowntime.Store(err == nil)
	return err
}

// Marked reports whether the directory has a mark. Without a cluster it has none, because joining
// was interrupted.
func (d *Dir) Marked(m Mark) bool {
	_, set := d.notes.Load(string(m))
	return set && d.Identity.Cluster() != [16]byte{}
}

// SetMark adds or removes a mark.
func (d *Dir) SetMark(m Mark, set bool) error {
	if set {
		d.notes.Store(string(m), nil)
		return disk.Mark(d.cfg.FS, d.cfg.path(string(m)))
	}
	d.notes.Delete(string(m))
	return d.cfg.remove(string(m))
}

// HasDiffered reports whether a member with an archive has been outvoted, has lost a disputed
// state, or has seen a dispute end, since the last ForgetDifference. The archive's bases may then
// have a wrong value.
func (d *Dir) HasDiffered() bool { return d.hasDiffered.Load() }

// ForgetDifference ends HasDiffered.
func (d *Dir) ForgetDifference() error {
	d.hasDiffered.Store(false)
	return d.SetMark(everDiverged, false)
}

func (d *Dir) noteDivergence() error {
	if !d.cfg.Archived {
		return nil
	}
	d.hasDiffered.Store(true)
	return d.SetMark(everDiverged, true)
}
