package datadir

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/raftlog"
)

// This file judges whether a directory is whole. Open, Inspect, Recover and OpenReader all use it,
// so that they agree.

// ErrNoIdentity means that a directory has a member's other files, but not its identity.
var ErrNoIdentity = errors.New("the file " + identityName + " is missing; put it back, or restore a backup")

// lacksIdentity reports whether the files of a directory without an identity are those of a member.
func lacksIdentity(names []string) bool {
	has := func(name string) bool { return slices.Contains(names, name) }
	return has(stateName) && (has(logName) || has(floorName)) && !has(bootstrapName)
}

// explainNoIdentity adds ErrNoIdentity to the error of a directory whose identity cannot be read,
// if that applies.
func (c *Config) explainNoIdentity(dir string, err error) error {
	if names, _ := c.FS.List(dir); errors.Is(err, iofs.ErrNotExist) && lacksIdentity(names) {
		return fmt.Errorf("%w (%w)", ErrNoIdentity, iofs.ErrNotExist)
	}
	return err
}

// contents describes the state and the log of a directory, and what they must hold according to the
// floor file.
type contents struct {
	raftlog.Held
	floor      raftlog.FloorState
	floorFound bool
}

// readContents takes the index of the state. A log that only has entries is assumed to have the
// floor's term and vote.
func readContents(l logReader, applied uint64, floor raftlog.FloorState, floorFound bool) (c contents, err error) {
	c = contents{raftlog.Held{Applied: applied, Term: floor.Term, VoteTerm: floor.VoteTerm, Candidate: floor.Candidate}, floor, floorFound}
	if c.First, err = l.FirstIndex(); err != nil {
		return c, err
	}
	if c.Last, err = l.LastIndex(); err != nil {
		return c, err
	}
	var entry raft.Log
	c.TermAt = floor.IndexTerm
	if floor.Index > applied && l.GetLog(floor.Index, &entry) == nil {
		c.TermAt = entry.Term
	}
	if stable, ok := l.(raft.StableStore); ok { // these fail for a key that does not exist
		c.Term, _ = stable.GetUint64([]byte("CurrentTerm"))
		c.VoteTerm, _ = stable.GetUint64([]byte("LastVoteTerm"))
		candidate, _ := stable.Get([]byte("LastVoteCand"))
		c.Candidate = string(candidate)
	} else {
		c.Term = max(c.Term, 1)
	}
	return c, nil
}

// lacksLog reports whether the log is gone. raft stores its term before anything else.
func (c *contents) lacksLog() bool {
	return c.Last == 0 && c.Term == 0 && (c.floor.Term > 0 || c.Applied > 0)
}

// lacksState reports whether the state is gone, and the log cannot replace it.
func (c *contents) lacksState() bool {
	return c.Applied == 0 && (c.First > 1 || (c.Last == 0 && c.Term > 0 && c.floor.Applied > 0))
}

// hasGap reports whether the log begins after the end of the state.
func (c *contents) hasGap() bool { return c.First > c.Applied+1 }

// lacksOnlyFloor reports whether a directory that has been used has nothing to check its contents
// with.
func (c *contents) lacksOnlyFloor() bool {
	return !c.floorFound && (c.Last > 1 || c.Applied > 1) && !c.lacksLog() && !c.hasGap()
}

// missing names what the directory lacks, or returns "" if it is whole.
func (c *contents) missing() string {
	switch {
	case c.lacksState():
		return "the state is missing: the folder " + stateName + " or its files are gone"
	case c.lacksLog():
		return "the log is missing: the folder " + logName + " or its files are gone"
	case c.hasGap():
		return fmt.Sprintf("the log begins at index %d, but the state ends at %d: the entries in between are missing", c.First, c.Applied)
	case c.lacksOnlyFloor():
		return "the floor file is missing, so data loss cannot be ruled out"
	}
	if broken := c.floor.Check(c.Held); broken != "" {
		return "a part of the log is missing: " + broken
	}
	return ""
}

// errNotWhole returns the error for a store that lacks something which no other member can replace.
func errNotWhole(dir, missing string) error {
	return fmt.Errorf("%w: %s is not whole: %s; put the missing files back, restore a backup, or save what is left with: replkv recover --dir NEW %[2]s", kv.ErrCorrupt, dir, missing)
}
