package datadir

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// A member whose state cannot be opened starts on a stand-in, so that it can vote and append until a peer
// has sent it a state. The stand-in is built from the outline file.
//
// Invariant: the outline is written before the log is truncated, so the log continues from it. If that has
// failed, or a release of format 1 has truncated the log, there is no stand-in.

const maxOutlineBytes = 16 << 20

// membersOf returns the members in a state's configuration.
func membersOf(s *store.Store) []kv.Member {
	data, index := s.Config()
	if index == 0 {
		return nil
	}
	c, _ := DecodeConfiguration(data) // an invalid one has no members, and Open refuses it
	return Members(c)
}

// HasPeers reports whether the state knows of another member, which could replace it.
func (d *Dir) HasPeers() bool { return len(membersOf(d.State)) > 1 }

// Flush makes the state durable, so that the log can be truncated up to the returned index.
func (d *Dir) Flush() (durable uint64, err error) {
	if durable, err = d.State.Flush(); err == nil {
		d.RecordOutline()
	}
	return durable, err
}

// RecordOutline writes the outline file. A failure costs only the stand-in, so it is logged.
func (d *Dir) RecordOutline() {
	d.recording.Lock()
	defer d.recording.Unlock()
	c, name := d.cfg, d.cfg.path(outlineName)
	var err error
	switch {
	case d.HasPeers():
		//lint:ignore SA1019 replkv itself may use it
		d.outlined, err = true, disk.WriteFile(c.FS, name, d.State.Outline())
	case d.outlined:
		d.outlined, err = false, c.FS.RemoveAll(name)
	}
	if err != nil {
		c.Logger.Warn("could not write the outline of the state", "error", err)
	}
}

// standIn returns a stand-in for a state that is unusable because of damage. It returns damage itself if no
// peer can repair it.
func (d *Dir) standIn(damage error) (*store.Store, error) {
	c := d.cfg
	outline, err := disk.ReadFile(c.FS, c.path(outlineName), maxOutlineBytes)
	if err != nil || !errors.Is(damage, kv.ErrCorrupt) || !c.Repairs {
		return nil, damage
	}
	//lint:ignore SA1019 replkv itself may use it
	s, err := store.OpenStandIn(c.path(stateName), d.stateOptions(), outline, damage)
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	c.Logger.Error("the state is unusable; this member serves no reads until a peer has sent it another one", "error", damage)
	return s, nil
}

// bridge switches to a stand-in if the state ends before the log begins. Pebble takes damage at the end of its
// manifest for a torn write, and opens an older state.
func (d *Dir) bridge() error {
	first, err := d.Log.FirstIndex()
	if err != nil || first <= d.State.State().Index+1 {
		return err
	}
	gap := fmt.Errorf("%w: the log begins at index %d, but the state ends at %d: the entries in between are missing", kv.ErrCorrupt, first, d.State.State().Index)
	if d.State.Refusal() == nil {
		if err := d.State.Close(); err != nil {
			return errors.Join(gap, err)
		}
		if s, err := d.standIn(gap); err == nil {
			if d.State = s; first <= s.State().Index+1 {
				return nil
			}
		}
	}
	return errors.Join(d.State.Damage(), fmt.Errorf("%w; remove the member and add it again", gap))
}
