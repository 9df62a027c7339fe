package datadir

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
)

// This file lets Inspect and Recover read a log that is damaged, or that Open has set aside.

// openLog opens the stopped member's log, or what is intact of it. Damage counts only if it may
// hide entries that the state lacks.
func (d *stopped) openLog() error {
	applied := d.state.State.Index
	l, err := d.cfg.openLogReader(d.cfg.Dir, d.floor.Term)
	if err == nil {
		if err = readFrom(l, applied); err == nil {
			d.log = l
			return nil
		}
		closeLogStore(l) // only the first error matters
	}
	if !errors.Is(err, kv.ErrCorrupt) {
		return err
	}
	d.log, d.missing = raft.NewInmemStore(), lostData("the log is damaged: "+err.Error())
	if damage, ok := errors.AsType[logDamage](err); ok {
		rest, complete, restErr := damage.Remains(applied)
		if restErr != nil && !errors.Is(restErr, kv.ErrCorrupt) {
			return restErr
		}
		if restErr == nil {
			d.log = rest
		}
		if restErr == nil && complete {
			d.missing = nil
		}
	}
	return nil
}

// readEntry reads the entry at index, if the log has it.
func readEntry(l logReader, index uint64) error {
	if err := l.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return nil
}

// extendedLog is a log that continues in another one.
type extendedLog struct {
	logReader
	end       uint64 // the last entry that is read from logReader, or that the state contains
	more      logReader
	moreUntil uint64
}

func (l *extendedLog) LastIndex() (uint64, error) { return l.moreUntil, nil }

func (l *extendedLog) GetLog(index uint64, entry *raft.Log) error {
	if index > l.end {
		return l.more.GetLog(index, entry)
	}
	return l.logReader.GetLog(index, entry)
}

func (l *extendedLog) Close() error {
	closeLogStore(l.more) // it reports the damage again
	return closeLogStore(l.logReader)
}

// useLogsSetAside extends the log with the intact entries of the logs that were set aside.
func (d *stopped) useLogsSetAside(c Config, dir string) (err error) {
	c.Dir = dir
	if d.aside, err = c.named(damagedLogPrefix); err != nil {
		return err
	}
	for _, path := range d.aside {
		end := raft.Log{Index: d.state.State.Index, Term: d.state.State.Term}
		if d.last > 0 {
			if err := d.log.GetLog(d.last, &end); err != nil {
				return err
			}
		}
		more := c.openSetAside(path, end.Index)
		if more == nil {
			continue
		}
		if last := continuation(more, &end); last > end.Index {
			d.log, d.last = &extendedLog{d.log, end.Index, more, last}, last
		} else {
			closeLogStore(more) // it reports the damage again
		}
	}
	return nil
}

// openSetAside returns what can be read of a log around the entry at index, or nil.
func (c *Config) openSetAside(path string, index uint64) logReader {
	l, err := c.logAt(path)
	if err == nil {
		if err = readEntry(l, index); err == nil {
			return l
		}
		closeLogStore(l) // only the first error matters
	}
	if damage, ok := errors.AsType[logDamage](err); ok {
		if rest, _, err := damage.Remains(index); err == nil {
			return rest
		}
	}
	return nil
}

// continuation returns the index up to which l has intact entries that are proven to follow end.
// The proof is an entry with the term of end, at its index or the next one. Otherwise, a later
// leader may have replaced the entries of l.
func continuation(l logReader, end *raft.Log) (last uint64) {
	var entry raft.Log
	err := l.GetLog(end.Index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		err = l.GetLog(end.Index+1, &entry)
	}
	if end.Index > 0 && (err != nil || entry.Term != end.Term) {
		return end.Index
	}
	for last = end.Index; l.GetLog(last+1, &entry) == nil; {
		last++
	}
	return last
}

// setAside describes the logs that were set aside, for a directory whose usable entries end at
// last.
func (d *stopped) setAside(last uint64) string {
	return fmt.Sprintf("its log was damaged and set aside: the entries up to index %d are usable, but newer ones may exist in %s", last, strings.Join(d.aside, ", "))
}
