package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/store/disk"
)

// readPeers interprets --peers. If the list contains this member, readPeers fills in m.id and
// m.addr from it, and returns it as Config.Peers. Otherwise it returns the other initial members.
func (m *member) readPeers() (complete string, others []replkv.Member, err error) {
	if len(m.peers) == 0 {
		return "", nil, nil
	}
	list, err := peerlist.Parse(strings.Join(m.peers, ","))
	if err != nil {
		return "", nil, badUsage("--peers: %v", err)
	}
	addr := ""
	if m.flags.Changed("addr") || (m.id == "" && slices.ContainsFunc(list, func(x replkv.Member) bool { return x.Addr == defaultAddr })) {
		addr = m.addr
	}
	listed := slices.ContainsFunc(list, func(x replkv.Member) bool { return x.ID == m.id || x.Addr == addr })
	// Without --addr, this member is at the default address, where only members on this machine can
	// reach it.
	local := !slices.ContainsFunc(list, func(x replkv.Member) bool { return !loopback(x.Addr) })
	if s, _ := m.secret(); !listed && (addr != "" || (local && s.text == "")) { // secure reports the error
		return "", list, nil
	}
	self, err := peerlist.Self(list, m.id, addr)
	if id := m.ownerID(); errors.Is(err, peerlist.ErrNone) && id != "" { // the address may come late
		self, err = peerlist.Self(list, id, "")
	}
	switch {
	case errors.Is(err, peerlist.ErrNone): // no usage error, because a service manager should try again
		return "", nil, fmt.Errorf("--peers: %w; give --id", err)
	case errors.Is(err, peerlist.ErrWhich):
		return "", nil, badUsage("--peers: %v; give --id", err)
	case err != nil:
		return "", nil, badUsage("--peers: %v", err)
	}
	m.id, m.addr = self.ID, self.Addr
	return peerlist.Format(list...), nil, nil
}

// ownerID returns the ID of the member that --dir belongs to, or "".
func (m *member) ownerID() string {
	if m.dir == "" {
		return ""
	}
	return datadir.OwnerID(disk.Default, m.dir)
}

// beReplica fills in the ID and the address of a member with --voters and --join, as the library
// does.
func (m *member) beReplica() (err error) {
	if m.id = cmp.Or(m.id, m.ownerID()); m.id == "" {
		if m.id, err = peerlist.HostID(); err != nil {
			return badUsage("%v; give --id", err)
		}
	}
	if !m.flags.Changed("addr") {
		if m.addr, err = peerlist.ReplicaAddr(m.join, m.listen); err != nil {
			return badUsage("--join: %v; give --addr or --listen", err)
		}
	}
	return nil
}
