package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
)

// This file decides whether a directory is a single store, and names the settings that open it.

// ErrNotSingle means that a directory may have other members.
var ErrNotSingle = errors.New("belongs to a cluster")

// roster is the newest configuration in a directory. raft acts on it whether or not it is
// committed.
type roster struct {
	members []kv.Member
	index   uint64
}

// readRoster takes the state's configuration and its index, and searches the entries after applied
// for a later one.
func readRoster(config []byte, index uint64, log logReader, applied, last uint64) (roster, error) {
	for i := last; i > applied; i-- {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return roster{}, err
		}
		if l.Type == raft.LogConfiguration {
			config, index = l.Data, i
			break
		}
	}
	if index == 0 {
		return roster{}, nil
	}
	c, err := DecodeConfiguration(config)
	return roster{Members(c), index}, err
}

// single reports whether the directory certainly has no other members. The roster alone does not
// show that. A member that has joined, or has lost entries, may have only the early part of the
// log, in which its ID was the only one.
func (d *record) single(r roster) bool {
	return len(r.members) == 1 && r.members[0].ID == d.id && r.index >= d.since && d.settled && !d.lost
}

// checkAddr refuses to open a directory without a network if it may have other members.
func (d *Dir) checkAddr() error {
	if d.cfg.Addr != "" {
		return nil
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return err
	}
	config, index := d.State.Config()
	r, err := readRoster(config, index, d.Log, d.State.State().Index, last)
	if err != nil {
		return err
	}
	return d.cfg.checkSingle(d.Identity.get(), r)
}

func (d *stopped) roster() (roster, error) {
	return readRoster(d.state.Config, d.state.State.ConfigIndex, d.log, d.state.State.Index, d.last)
}

func (c *Config) checkSingle(id record, r roster) error {
	if id.single(r) {
		return nil
	}
	settings := "Peers or Join"
	if len(r.members) > 1 && r.index >= id.since {
		settings = fmt.Sprintf("Peers %q", peerlist.Format(r.members...))
	}
	return fmt.Errorf("%w: directory %s %w: open it with the cluster's settings, such as ID %q, %s, and Secret. "+
		"If the other members are gone for good, make a single store of it: replkv recover --dir NEW %[2]s", kv.ErrInvalidConfig, c.Dir, ErrNotSingle, id.id, settings)
}

// errOtherID returns the error for a directory of the member owner. The log records that ID, so it
// cannot change.
func (c *Config) errOtherID(owner string) error {
	remedy := fmt.Sprintf("set ID %q (--id %[1]s)", owner)
	list := slices.Clone(c.First)
	own := slices.IndexFunc(list, func(m kv.Member) bool { return m.ID == c.ID })
	switch {
	case own < 0 || c.Addr == "" || slices.ContainsFunc(list, func(m kv.Member) bool { return m.ID == owner }):
	case c.Listed:
		list[own].ID = owner
		remedy += fmt.Sprintf(", and give every member Peers %q (--peers); new members must begin with empty directories", peerlist.Format(list...))
	default:
		remedy += ", also in any list of members; a cluster's member needs its other settings too"
	}
	return fmt.Errorf("%w: directory %s belongs to member %q, not %q. To keep its data, %s. To begin without it, choose another Dir (--dir)",
		kv.ErrInvalidConfig, c.Dir, owner, c.ID, remedy)
}

// PortAdvice names all settings that give a single store a port. The default of addr is that of the
// command.
func PortAdvice(id, addr string) string {
	return fmt.Sprintf(`to give a single store a port, set only Dir, Peers %q, and a Secret from "replkv secret"`, id+"="+cmp.Or(addr, "127.0.0.1:50051"))
}
