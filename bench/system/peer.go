package system

import (
	"fmt"
	"net"
)

// A Peer is the place of one member of a cluster.
type Peer struct {
	Name, Dir string
	Addr      string // which the other members dial; it may be that of a proxy

	listen string
	held   net.Listener // keeps the port until the member first starts
}

// NewPeers returns places on loopback and in dir for n members.
func NewPeers(dir string, n int) ([]*Peer, error) {
	var peers []*Peer
	for i := range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		addr := l.Addr().String()
		peers = append(peers, &Peer{Name: fmt.Sprint("m", i), Dir: MemberDir(dir, i), Addr: addr, listen: addr, held: l})
	}
	return peers, nil
}

// Listen returns the member's listener. It has the same address after a restart.
func (p *Peer) Listen() (net.Listener, error) {
	if l := p.held; l != nil {
		p.held = nil
		return l, nil
	}
	return net.Listen("tcp", p.listen)
}
