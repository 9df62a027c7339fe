package datadir

import "github.com/replkv/replkv/store/disk"

// Mark is an empty file that says what a member still waits for, so that a restart does not end the wait.
type Mark string

// These are the marks.
const (
	AwaitsVoters Mark = "awaits-voters" // its cluster was restored, and has never had all its voters
	NeverReady   Mark = "never-ready"   // it has not been ready since it joined, and was held at the latest look
)

// Marked reports whether the directory has a mark. Without a cluster it has none, because joining was interrupted.
func (d *Dir) Marked(m Mark) bool {
	_, err := d.cfg.FS.Stat(d.cfg.path(string(m)))
	return err == nil && d.Identity.Cluster() != [16]byte{}
}

// SetMark adds or removes a mark.
func (d *Dir) SetMark(m Mark, set bool) error {
	if set {
		return disk.Mark(d.cfg.FS, d.cfg.path(string(m)))
	}
	return d.cfg.remove(string(m))
}
