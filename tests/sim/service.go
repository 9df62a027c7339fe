package sim

import (
	"slices"
	"sync"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// service implements workload.Cluster. Like a Service of Kubernetes, it sends the clients to the
// pods that are ready.
type service struct {
	c *cluster.Cluster

	mu    sync.Mutex // protects the field below
	ready []int      // never empty after the first deploy
}

func (s *service) route(pods []*pod) {
	var ready []int
	for _, p := range pods {
		if v := p.view(); v.Ready && !v.Terminating {
			ready = append(ready, p.number)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(ready) > 0 {
		s.ready = ready
	}
}

func (s *service) endpoints() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ready
}

func (s *service) Len() int { return maxReplicas }

func (s *service) Member(i int) (concurrency.Store, string) {
	ready := s.endpoints()
	m := s.c.At(ready[i%len(ready)])
	return m.DB(), m.ID
}

func (s *service) Leader() (int, bool) {
	i := slices.IndexFunc(s.endpoints(), func(i int) bool { return s.c.DB(i).Status().Role == "leader" })
	return max(i, 0), i >= 0
}

func (s *service) Up() (up []int) {
	for i := range s.endpoints() {
		up = append(up, i)
	}
	return up
}
