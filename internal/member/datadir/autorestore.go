package datadir

import (
	"crypto/rand"
	"errors"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file lets a running member with an empty directory bootstrap a cluster with a state from an
// archive.

// Prepare is like Receive, but build creates the state.
func (d *Dir) Prepare(build Build) (*store.Store, error) {
	c := d.cfg
	if err := c.FS.RemoveAll(c.path(freshName)); err != nil {
		return nil, err
	}
	r, err := build(c.path(freshName), c.freshOptions())
	if err == nil {
		err = errors.Join(c.recordReach(r), d.loadNote(reachName))
	}
	if err == nil {
		d.prepared = r
		return r.State, nil
	}
	if r.State != nil {
		r.State.Close() // it is discarded
	}
	return nil, errors.Join(err, c.FS.RemoveAll(c.path(freshName)))
}

// BootstrapRestored makes self the only member of a new cluster with the result of Prepare. install
// must have raft replace the empty state with that. If BootstrapRestored fails or is interrupted, the
// next Open begins with an empty directory.
func (d *Dir) BootstrapRestored(self kv.Member, fresh *store.Store, install func(*store.Store) error) error {
	if err := d.cfg.bootstrapState(fresh, []kv.Member{self}); err != nil {
		return err
	}
	since := fresh.State().Index
	err := d.Identity.change(func(r *record) {
		if r.lineage == [16]byte{} { // initial members from a name have promised themselves to one
			rand.Read(r.lineage[:])
		}
		r.cluster = clusterHash("replkv revived cluster id v1", d.cfg.Token, []kv.Member{self}, string(r.lineage[:]))
		r.begun = true
		r.bootstrapped = true
		r.settled = true
		r.since = since
		r.refused = abandoned
	})
	if err != nil {
		return err
	}
	if err := errors.Join(d.cfg.recordOrigin(d.prepared, []kv.Member{self}), d.loadNote(originName)); err != nil {
		return err
	}
	if err := install(fresh); err != nil {
		return err
	}
	if err := d.cfg.failpoint("restored-installed"); err != nil {
		return err
	}
	return d.Identity.change(func(r *record) { r.refused = notRefused })
}
