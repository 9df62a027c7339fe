package datadir

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// LocalAddr is the address of a member that has no network.
const LocalAddr = "local:0"

// DecodeConfiguration decodes raft's encoding of a configuration. If the encoding is malformed, it
// returns an error, whereas raft's own decoder panics.
func DecodeConfiguration(b []byte) (c raft.Configuration, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: raft: %v", kv.ErrCorrupt, p)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}

// Members returns the members of a configuration.
func Members(c raft.Configuration) (out []kv.Member) {
	for _, s := range c.Servers {
		out = append(out, kv.Member{ID: string(s.ID), Addr: string(s.Address), Nonvoter: s.Suffrage != raft.Voter})
	}
	return out
}

// Entry converts a log entry for use by the state machine.
func Entry(l *raft.Log) (store.Entry, error) {
	e := store.Entry{Index: l.Index, Term: l.Term, Data: l.Data}
	if l.Type != raft.LogConfiguration {
		return e, nil
	}
	c, err := DecodeConfiguration(l.Data)
	e.Kind, e.Refs = store.Configuration, refs(c)
	return e, err
}

// refs returns the part of a configuration that the state machine needs.
func refs(c raft.Configuration) (out []store.Ref) {
	for _, s := range c.Servers {
		out = append(out, store.Ref{ID: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return out
}

// firstConfiguration returns the configuration of a new cluster.
func firstConfiguration(members []kv.Member) (c raft.Configuration) {
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b kv.Member) int { return cmp.Compare(a.ID, b.ID) }) {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Addr)})
	}
	return c
}
