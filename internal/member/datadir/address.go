package datadir

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/disk"
)

// IsNew reports whether the directory does not belong to a member yet.
func (c Config) IsNew() (bool, error) {
	owned, err := c.exists(c.path(identityName))
	return !owned && err == nil, err
}

// OwnerID returns the ID of the member that a directory belongs to, or "" if it cannot tell.
func OwnerID(fs disk.FS, dir string) string {
	b, _ := disk.ReadFile(fs, fs.PathJoin(dir, identityName), maxIdentityBytes)
	d, _ := decodeRecord(b) // Open reports what is wrong
	return d.id
}

// Moves reports whether the applied configuration or a later one lists this member, but none of
// them lists it at Config.Addr.
func (d *Dir) Moves() (bool, error) {
	applied, err := d.configuration()
	if err != nil {
		return false, err
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return false, err
	}
	servers := applied.Servers
	for i := d.State.State().Index + 1; i <= last; i++ {
		var l raft.Log
		if err := d.Log.GetLog(i, &l); err != nil {
			return false, err
		}
		if l.Type != raft.LogConfiguration {
			continue
		}
		c, err := DecodeConfiguration(l.Data)
		if err != nil {
			return false, err
		}
		servers = append(servers, c.Servers...)
	}
	own := slices.DeleteFunc(servers, func(s raft.Server) bool { return string(s.ID) != d.cfg.ID })
	return len(own) > 0 && !slices.ContainsFunc(own, func(s raft.Server) bool { return string(s.Address) == d.cfg.Addr }), nil
}
