package datadir

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// A member whose state cannot be opened starts on a placeholder, so that it can vote and append
// until a peer has sent it a state. The placeholder is built from a summary of the state: its
// position, configuration and members.
//
// Invariant: the summary is written before the log is truncated, so the log continues from it. If
// that has failed, or a release of format 1 has truncated the log, there is no placeholder.

const maxSummaryBytes = 16 << 20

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
		d.RecordSummary()
	}
	return durable, err
}

// RecordSummary writes the summary file. A failure costs only the placeholder, so it is logged.
func (d *Dir) RecordSummary() {
	d.recording.Lock()
	defer d.recording.Unlock()
	c, name := d.cfg, d.cfg.path(summaryName)
	var err error
	switch {
	case d.HasPeers():
		d.hasSummary, err = true, disk.WriteFile(c.FS, name, d.State.Outline())
	case d.hasSummary:
		d.hasSummary, err = false, c.FS.RemoveAll(name)
	}
	if err != nil {
		c.Logger.Warn("could not write the summary of the state", "error", err)
	}
}

// placeholder returns a placeholder for a state that is unusable because of damage. It returns
// damage itself if no peer can repair it.
func (d *Dir) placeholder(damage error) (*store.Store, error) {
	c := d.cfg
	summary, err := disk.ReadFile(c.FS, c.path(summaryName), maxSummaryBytes)
	if err != nil || !errors.Is(damage, kv.ErrCorrupt) || !c.Repairs {
		return nil, damage
	}
	s, err := store.OpenStandIn(c.path(stateName), d.stateOptions(), summary, damage)
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	c.Logger.Error("the state is unusable; this member serves no reads until a peer has sent it another one", "error", damage)
	return s, nil
}

// checkGap switches to a placeholder if the state ends before the log begins. Pebble takes damage
// at the end of its manifest for a torn write, and opens an older state.
func (d *Dir) checkGap() error {
	held, err := readContents(d.Log, d.State.State().Index, d.floor, d.floorFound)
	if err != nil || !held.hasGap() {
		return err
	}
	first, gap := held.First, fmt.Errorf("%w: %s", kv.ErrCorrupt, held.missing())
	if d.State.Refusal() == nil {
		if err := d.State.Close(); err != nil {
			return errors.Join(gap, err)
		}
		if s, err := d.placeholder(gap); err == nil {
			d.State = s
			if first <= s.State().Index+1 {
				return nil
			}
		}
	}
	return errors.Join(d.State.Damage(), fmt.Errorf("%w; if the cluster has other voters, remove the member and add it again, and otherwise restore a backup", gap))
}
