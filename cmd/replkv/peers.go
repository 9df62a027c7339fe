package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/peerlist"
)

// readPeers interprets --peers. If the list contains this member, readPeers fills in m.id and m.addr from
// it, and returns it as Config.Peers. Otherwise it returns the other founders.
func (m *member) readPeers() (complete string, others []replkv.Member, err error) {
	if len(m.peers) == 0 {
		return "", nil, nil
	}
	list, err := peerlist.Parse(strings.Join(m.peers, ","))
	if err != nil {
		return "", nil, badUsage("--peers: %v", err)
	}
	addr := ""
	if m.flags.Changed("addr") || m.id == "" && slices.ContainsFunc(list, func(x replkv.Member) bool { return x.Addr == defaultAddr }) {
		addr = m.addr
	}
	listed := slices.ContainsFunc(list, func(x replkv.Member) bool { return x.ID == m.id || x.Addr == addr })
	// Without --addr, this member is at the default address, where only members on this machine can reach it.
	local := !slices.ContainsFunc(list, func(x replkv.Member) bool { return !loopback(hostOf(x.Addr)) })
	if s, _ := m.secret(); !listed && (addr != "" || local && s.text == "") { // secure reports the error
		return "", list, nil
	}
	self, err := peerlist.Self(list, m.id, addr)
	switch {
	case errors.Is(err, peerlist.ErrWhich):
		return "", nil, badUsage("--peers: %v; give --id", err)
	case err != nil:
		return "", nil, badUsage("--peers: %v", err)
	}
	if m.id, m.addr = self.ID, self.Addr; m.listen == "" && addr == "" && !m.insecure {
		m.listen = peerlist.ListenAddr(m.addr)
	}
	return peerlist.Format(list...), nil, nil
}
