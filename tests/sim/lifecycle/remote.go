package lifecycle

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
)

const clientHost = "client"

// remote is a program that writes through package client, and keeps its handle through restarts and restores.
type remote struct {
	site   *site
	client *client.Client
	ctx    context.Context
	cancel context.CancelFunc
}

func (s *site) startClient() {
	if !s.client || !s.clustered() {
		return
	}
	s.net.add(clientHost)
	c, err := client.Dial(client.Config{
		Endpoints:   []string{"passthrough:///service:7000"}, // without the scheme, gRPC would look the name up
		Secret:      secret,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(s.dialService)},
	})
	if err != nil {
		s.abort("the client cannot be created", "%v", err)
	}
	r := &remote{site: s, client: c}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	s.remote = r
	s.jobs.Go(func() {
		for r.ctx.Err() == nil {
			r.write()
			time.Sleep(spread(s.noise, 200*ms, 5*second))
		}
	})
}

func (s *site) stopClient() {
	if r := s.remote; r != nil {
		r.cancel()
		_ = r.client.Close() // its connections may be dead
		s.remote = nil
	}
}

// dialService is a load balancer in front of all running members.
func (s *site) dialService(ctx context.Context, _ string) (net.Conn, error) {
	for _, p := range s.anyProcess(nil) {
		return s.net.Dialer(clientHost)(ctx, p.host+":7000")
	}
	return nil, net.ErrClosed
}

// write reports whether a call was acknowledged. The answer does not name its lineage, so the members are asked which of
// them has the write. If all of those have just died, the write counts as unanswered.
func (r *remote) write() bool {
	s := r.site
	ctx, cancel := context.WithTimeout(r.ctx, pick(s.noise, 10*second, 2*minute))
	defer cancel()
	a, err := s.ledger.call(ctx, r.client, clientHost, s.noise, 0)
	if err != nil {
		return false
	}
	running := s.processes.running()
	i := slices.IndexFunc(running, func(p *process) bool {
		db := p.db.Load()
		if db == nil {
			return false
		}
		item, err := db.Get(p.ctx, a.key, replkv.Local())
		return err == nil && item.ModRevision == a.returned
	})
	if i >= 0 {
		s.Count(countClientWrites)
		s.ledger.acknowledge(a, running[i].lineage())
	}
	return true
}
