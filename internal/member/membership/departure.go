package membership

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
)

// This file keeps a member from joining a cluster whose voters are about to vanish.
//
// A voter without a disk may run for a long time after Leave has returned, for its last upload. A
// newcomer is welcome during that time, because it may get the last copy of some writes, but it
// needs this member's vote. So either the voter learns of the newcomer before it departs, and calls
// Leave again, or it refuses the entry that adds the newcomer. A majority of the voters must store
// that entry, so each newcomer has a majority that waits for it.

// departure orders the arrival of newcomers and the end of a stopping member.
type departure struct {
	mu       sync.Mutex // guards the fields below
	newcomer string     // the latest one since Stop, or ""
	pending  bool       // MustLeaveAgain has not reported it yet
	departed bool
}

// MustLeaveAgain follows Leave. It reports whether a member has joined since the previous call. If
// none has and last is set, this member departs, and waits for no further newcomer.
func (mgr *Manager) MustLeaveAgain(last bool) bool {
	d := &mgr.departure
	d.mu.Lock()
	defer d.mu.Unlock()
	again := d.pending
	d.pending = false
	d.departed = last && !again
	return again
}

// newcomer returns the latest member that has joined since Stop, or "". raft's configuration may
// not have it yet.
func (mgr *Manager) newcomer() string {
	d := &mgr.departure
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.newcomer
}

func (mgr *Manager) mindsNewcomers() bool { return mgr.settings.Restores && mgr.Stopping() }

// welcome must succeed before this member stores the entry that adds a newcomer.
func (mgr *Manager) welcome(id string) error {
	if !mgr.mindsNewcomers() {
		return nil
	}
	others := mgr.anyStays() // the newcomer can rely on those, and this member must keep following them
	d := &mgr.departure
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.departed && !others {
		return fmt.Errorf("%w: all members are stopping, so %s cannot join", kv.ErrUnsafeChange, id)
	}
	d.newcomer = id
	d.pending = !d.departed
	return nil
}

// WelcomeAll calls welcome for each member that the leader's entries add.
func (mgr *Manager) WelcomeAll(entries []*raft.Log) error {
	if !mgr.mindsNewcomers() {
		return nil
	}
	known := kv.Membership{Members: mgr.Members()}
	for _, entry := range entries {
		if entry.Type != raft.LogConfiguration {
			continue
		}
		c, err := datadir.DecodeConfiguration(entry.Data)
		if err != nil {
			return err
		}
		members := datadir.Members(c)
		for _, m := range members {
			if _, listed := known.Find(m.ID); listed {
				continue
			}
			if err := mgr.welcome(m.ID); err != nil {
				return err
			}
		}
		known.Members = members
	}
	return nil
}
