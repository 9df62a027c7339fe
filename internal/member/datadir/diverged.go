package datadir

import (
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// divergedName is a file that exists once the member has met a leader that lacks committed entries.
// A later leader may send a snapshot that no longer shows this, so Open refuses the directory.
const divergedName = "diverged"

// RecordDiverged records that the cluster has lost entries that this directory has. It returns the
// error to stop with.
func (d *Dir) RecordDiverged(evidence string) error {
	c := d.cfg
	c.Logger.Error("the leader lacks committed entries", "evidence", evidence)
	if err := disk.Mark(c.FS, c.path(divergedName)); err != nil {
		c.Logger.Error("could not record that the cluster has lost committed writes", "error", err)
	}
	return c.errDiverged()
}

func (d *Dir) checkDiverged() error {
	_, err := d.cfg.FS.Stat(d.cfg.path(divergedName))
	switch {
	case err == nil:
		return d.cfg.errDiverged()
	case errors.Is(err, iofs.ErrNotExist):
		return nil
	}
	return err
}

func (c *Config) errDiverged() error {
	return fmt.Errorf("%w: the cluster has lost committed writes that directory %s still has, probably because the disks of a majority were rolled back. "+
		"Keep the directory: Recover (replkv recover) creates a new cluster from it. To continue without these writes, remove this member and let it join with an empty directory. "+
		"If the other members have their current disks back, delete the file %s", kv.ErrWrongCluster, c.Dir, c.path(divergedName))
}
