package datadir

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// scrubbableLog is a log that can find damage, and get rid of it, while it is in use. *raftlog.Log is one.
type scrubbableLog interface {
	Scrub(read func(bytes int64) error) error
	Damage() error
	Tolerate(applied func() uint64)
	DropDamaged(keep uint64) error
}

// LogDamage returns the damage that is known in the log, or nil.
func (d *Dir) LogDamage() error {
	if d.scrubbable == nil {
		return nil
	}
	return d.scrubbable.Damage()
}

// DropDamagedLog deletes the damaged files of the log, if the state contains all of their entries and a
// later one.
func (d *Dir) DropDamagedLog() error {
	durable, err := d.Flush()
	if err != nil {
		return err
	}
	return d.scrubbable.DropDamaged(durable)
}

// openUsableLog opens the log. If raft could not start on it, and other voters have its entries, it sets the
// log aside and begins an empty one. The floor then restores the term and the vote. known is the term in the
// floor file, or 0.
func (d *Dir) openUsableLog(known uint64) (raftlog.Store, error) {
	c := d.cfg
	aside, err := c.named(damagedLogPrefix)
	if err != nil {
		return nil, err
	}
	expected := known
	if len(aside) > 0 && d.Identity.Lost() { // a crash may have left the new log without a term
		expected = 0
	}
	l, err := c.openLogStore(c.Dir, expected)
	if err == nil {
		if err = readFrom(l, d.State.State().Index); err == nil {
			return l, nil
		}
		closeLogStore(l) // only the first error matters
	}
	if !errors.Is(err, kv.ErrCorrupt) || known == 0 || !d.hasOtherVoters() {
		return nil, err
	}
	name := fmt.Sprintf("%s%d", damagedLogPrefix, d.Identity.Present.Boot)
	c.Logger.Error("the log is damaged; this member fetches its entries again, and does not vote until it has them", "error", err, "moved to", c.path(name))
	// The floor may not cover the newest entries, so the identity must record the loss first.
	if err := d.Identity.lose(); err != nil {
		return nil, err
	}
	if moveErr := errors.Join(c.FS.Rename(c.path(logName), c.path(name)), disk.SyncDir(c.FS, c.Dir)); moveErr != nil {
		return nil, errors.Join(err, moveErr)
	}
	return c.openLogStore(c.Dir, 0)
}

// readFrom reads the entries from index onwards.
func readFrom(l logReader, index uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	for i := max(first, min(index, last)); i <= last && last > 0 && err == nil; i++ {
		err = l.GetLog(i, new(raft.Log))
	}
	return err
}

// hasOtherVoters reports whether the state knows of a voter besides this member.
func (d *Dir) hasOtherVoters() bool {
	for _, m := range membersOf(d.State) {
		if m.ID != d.cfg.ID && !m.Nonvoter {
			return true
		}
	}
	return false
}

// DropLogsSetAside deletes the damaged logs that Open has set aside. Call it once the member has caught up.
func (d *Dir) DropLogsSetAside() error {
	names, err := d.cfg.named(damagedLogPrefix)
	for _, name := range names {
		err = errors.Join(err, d.cfg.FS.RemoveAll(name))
	}
	return err
}

// named returns the paths in the member's directory whose names begin with prefix.
func (c *Config) named(prefix string) (paths []string, err error) {
	names, err := c.FS.List(c.Dir)
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			paths = append(paths, c.path(name))
		}
	}
	return paths, err
}
