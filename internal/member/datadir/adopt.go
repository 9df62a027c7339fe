package datadir

import (
	"fmt"
	"runtime"

	"github.com/replkv/replkv/store/disk"
)

// adopt prepares a directory that has just been locked. It syncs the directory, because a process
// that was killed may not have synced the name of the identity or the floor file. It also warns if
// other users have access, but does not change the mode, which may be intentional.
func (c *Config) adopt() error {
	info, err := c.FS.Stat(c.Dir)
	if err != nil {
		return err
	}
	// Modes have no meaning on Windows or in memory, where Sys returns nil.
	if mode := info.Mode().Perm(); mode&0o055 != 0 && runtime.GOOS != "windows" && info.Sys() != nil {
		c.Logger.Warn("other users can read the directory; restrict it with chmod 700", "dir", c.Dir, "mode", fmt.Sprintf("%#o", mode))
	}
	return disk.SyncDir(c.FS, c.Dir)
}
