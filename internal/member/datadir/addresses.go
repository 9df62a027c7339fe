package datadir

import (
	"errors"
	iofs "io/fs"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// This file keeps the members' addresses until the state has them. It shares the file "founders"
// with Dir.BootstrapPromised, because earlier releases would leave any other file behind when they
// empty a directory, and then refuse that directory.

// SaveAddresses stores the addresses of members. Open needs the initial members until the identity has
// recorded the bootstrap, so the directory must not be bootstrapping a cluster.
func (d *Dir) SaveAddresses(members []kv.Member) error {
	return disk.WriteFile(d.cfg.FS, d.cfg.path(initialMembersName), raft.EncodeConfiguration(firstConfiguration(members)))
}

// Addresses returns the members that SaveAddresses or BootstrapPromised has stored. found is false if
// there is no such file, or if the directory belongs to no cluster.
func (d *Dir) Addresses() (members []kv.Member, found bool, err error) {
	if !d.Identity.begun() {
		return nil, false, nil
	}
	c, err := d.readInitialMembers()
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, false, nil
	}
	return Members(c), true, err
}

// DeleteAddresses deletes the file. The directory must belong to a cluster.
func (d *Dir) DeleteAddresses() error { return d.cfg.remove(initialMembersName) }

// maxInitialMembersBytes is far more than the largest cluster needs.
const maxInitialMembersBytes = 1 << 20

func (d *Dir) readInitialMembers() (raft.Configuration, error) {
	b, err := disk.ReadFile(d.cfg.FS, d.cfg.path(initialMembersName), maxInitialMembersBytes)
	if err != nil {
		return raft.Configuration{}, err
	}
	return DecodeConfiguration(b)
}
