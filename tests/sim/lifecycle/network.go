package lifecycle

import (
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/transport/memnet"
)

// network has the hosts and the name server. Its cuts end by themselves, and may overlap.
type network struct {
	*memnet.Network
	names cluster.Registry
	delay time.Duration

	mu       sync.Mutex // protects the fields below
	hosts    []string
	cuts     map[[2]string]int
	isolated map[string]time.Time // until when
}

func newNetwork(delay time.Duration) *network {
	return &network{
		Network:  memnet.New(),
		delay:    delay,
		cuts:     map[[2]string]int{},
		isolated: map[string]time.Time{},
	}
}

func (n *network) add(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.hosts, host) {
		return
	}
	for _, other := range n.hosts {
		n.Delay(host, other, n.delay)
		n.Delay(other, host, n.delay)
		if left := time.Until(n.isolated[other]); left > 0 {
			n.cutLocked(host, other, left)
			n.cutLocked(other, host, left)
		}
	}
	n.hosts = append(n.hosts, host)
}

// cut holds back the data from one host to another for a while.
func (n *network) cut(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cutLocked(from, to, d)
}

func (n *network) cutLocked(from, to string, d time.Duration) {
	pair := [2]string{min(from, to), max(from, to)}
	n.cuts[pair]++
	n.Cut(from, to)
	time.AfterFunc(d, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.cuts[pair]--; n.cuts[pair] == 0 {
			n.Partition(pair[:]) // which joins the hosts of a group
		}
	})
}

// isolate cuts a host off from all others for a while, also from those that come later.
func (s *site) isolate(host string, d time.Duration) {
	s.faultsEnd.extend(d)
	n := s.net
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated[host] = time.Now().Add(d)
	for _, other := range n.hosts {
		if other != host {
			n.cutLocked(host, other, d)
			n.cutLocked(other, host, d)
		}
	}
}
