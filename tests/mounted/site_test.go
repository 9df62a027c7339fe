package mounted

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/appserver"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// ports says how a replica serves its peers. Its clients always use port 1.
type ports int

const (
	shared       ports = iota
	unlimited          // shared, without LimitListener
	twoListeners       // the application's server also listens on port 2
	ownPort            // the store listens on port 2
)

type layout struct {
	replicas, voters int
	ports            ports
	restores         bool          // Archive.RestoreEmpty
	delay            time.Duration // between the replicas
}

// site runs the replicas of an application. It needs virtual time.
type site struct {
	layout
	*appserver.App
	t      *testing.T
	addrs  []string
	cfgs   []replkv.Config
	dbs    []*replkv.DB
	srvs   []*grpc.Server
	served map[int]<-chan error                         // the results of Serve, except for unlimited
	work   chan func(context.Context, *replkv.DB) error // what the next handler does
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l layout) start(t *testing.T) *site {
	s := &site{layout: l, App: appserver.New(t), t: t, dbs: make([]*replkv.DB, l.replicas), srvs: make([]*grpc.Server, l.replicas),
		served: make(map[int]<-chan error), work: make(chan func(context.Context, *replkv.DB) error)}
	bucket := new(membucket.Bucket)
	secret := rand.Text() + rand.Text()
	var peers []string
	for i := range l.replicas {
		cfg := cluster.InMemory()
		cfg.ID = fmt.Sprint("m", i)
		cfg.Addr = cfg.ID + ":1"
		s.addrs = append(s.addrs, cfg.Addr)
		if l.ports >= twoListeners {
			cfg.Addr = cfg.ID + ":2"
		}
		cfg.Voters = l.voters
		cfg.ElectionTimeout = time.Second
		switch {
		case l.ports == ownPort:
			cfg.Secret = secret
		case l.voters == 0:
			cfg.PeerTLS = s.TLS(cfg.ID)
		default: // Voters does not work with PeerTLS
			cfg.InsecurePeers = true
			cfg.PeerDialOptions = s.PeerDialOptions()
		}
		cfg.Dial = s.Net.Dialer(cfg.ID)
		if l.restores {
			cfg.Archive = archive.Config{Bucket: bucket, RestoreEmpty: true}
		}
		for j := range l.replicas {
			s.Net.Delay(cfg.ID, fmt.Sprint("m", j), l.delay)
		}
		s.cfgs = append(s.cfgs, cfg)
		peers = append(peers, cfg.ID+"="+cfg.Addr)
	}
	for i := range s.cfgs {
		s.cfgs[i].Peers = strings.Join(peers, ",")
		s.open(i)
	}
	s.awaitHealthy()
	return s
}

func (s *site) open(i int) {
	cfg := s.cfgs[i]
	if s.ports == ownPort {
		l, err := s.Net.Listen(cfg.Addr)
		must(s.t, err)
		cfg.Listener = l
	}
	db, err := replkv.Open(cfg)
	must(s.t, err)
	s.t.Cleanup(func() { db.Close() })
	srv := s.Server(cfg.ID, db, func(ctx context.Context) error { return (<-s.work)(ctx, db) })
	s.dbs[i], s.srvs[i] = db, srv
	if s.ports != ownPort {
		must(s.t, db.RegisterPeer(srv))
	}
	if s.ports == twoListeners {
		s.Serve(srv, cfg.Addr)
	}
	if s.ports != unlimited {
		s.served[i] = s.Serve(srv, s.addrs[i])
		return
	}
	l, err := s.Net.Listen(s.addrs[i])
	must(s.t, err)
	go srv.Serve(l)
}

func (s *site) awaitHealthy() {
	s.t.Helper()
	for _, db := range s.dbs {
		if cluster.Poll(time.Minute, func() bool { return cluster.CheckHealthy(db) == nil }) != nil {
			s.t.Fatal(cluster.CheckHealthy(db))
		}
	}
}

// begin returns once a handler of replica i runs work. The channel receives the call's result.
func (s *site) begin(ctx context.Context, i int, work func(context.Context, *replkv.DB) error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- s.Call(ctx, s.addrs[i]) }()
	s.work <- work
	return result
}

// useStore returns work that keeps writing and reading for some time.
func useStore(d time.Duration) func(context.Context, *replkv.DB) error {
	return func(ctx context.Context, db *replkv.DB) error {
		for end := time.Now().Add(d); time.Now().Before(end); {
			time.Sleep(250 * time.Millisecond)
			if _, err := db.Set(ctx, "order", nil); err != nil {
				return err
			}
			if _, err := db.Get(ctx, "order"); err != nil {
				return err
			}
		}
		return nil
	}
}

// stop stops replica i without a deadline, and checks how long that takes.
func (s *site) stop(i int, within time.Duration) error {
	s.t.Helper()
	began := time.Now()
	err := s.dbs[i].ShutdownWith(context.Background(), s.srvs[i])
	if took := time.Since(began); took > within {
		s.t.Errorf("stopping replica %d took %v, want at most %v", i, took, within)
	}
	return err
}

// load lets a client write, and watch for each write, until end is called.
func (s *site) load() (end func()) {
	c := s.Client(s.addrs...)
	ctx, cancel := context.WithCancel(s.t.Context())
	written, err := c.Set(ctx, "tick", nil)
	must(s.t, err)
	var running sync.WaitGroup
	running.Go(func() {
		for change, err := range c.Watch(s.t.Context(), replkv.Key("tick"), replkv.FromRevision(written)) {
			if err != nil || change.Revision != written {
				s.t.Errorf("the watch has revision %d, want %d: %v", change.Revision, written, err)
			}
			time.Sleep(200 * time.Millisecond)
			if ctx.Err() != nil {
				return
			}
			if written, err = c.Set(s.t.Context(), "tick", nil); err != nil {
				s.t.Errorf("a client's Set: %v", err)
				return
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
