// Package natskv runs the key-value store of NATS JetStream on three embedded servers.
package natskv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/replkv/replkv/bench/guest"
	"github.com/replkv/replkv/bench/system"
)

// Module is the module whose version is reported.
const Module = "github.com/nats-io/nats-server/v2"

const (
	bucketName = "bench"
	streamName = "KV_" + bucketName
)

// cluster consists of servers, the first of which leads the bucket's stream.
type cluster struct {
	servers []*server.Server
	local   []bucket // one for each server, without a network
	conns   []*nats.Conn
}

// Open starts servers that sync their files every two minutes, which is the default.
func Open(dir string) (system.System, error) { return open(dir, false) }

// OpenSynced starts servers that sync each write, as with "sync_interval: always".
func OpenSynced(dir string) (system.System, error) { return open(dir, true) }

func open(dir string, synced bool) (system.System, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c := &cluster{}
	err := c.start(dir, synced)
	if err == nil {
		err = c.createBucket(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) start(dir string, synced bool) error {
	addrs, err := system.FreeAddrs(system.Members) // a server must know the others' ports before it starts
	if err != nil {
		return err
	}
	for i, addr := range addrs {
		if err := c.add(guest.Place{Index: i, Addrs: addrs, Listen: addr, Dir: system.MemberDir(dir, i)}, synced); err != nil {
			return err
		}
	}
	return nil
}

// add starts one server.
func (c *cluster) add(p guest.Place, synced bool) error {
	own, err := net.ResolveTCPAddr("tcp", p.Listen)
	if err != nil {
		return err
	}
	o := &server.Options{ServerName: fmt.Sprint("m", p.Index), Host: own.IP.String(), Port: server.RANDOM_PORT, NoSigs: true,
		JetStream: true, StoreDir: p.Dir, SyncAlways: synced,
		Cluster: server.ClusterOpts{Name: "bench", Host: own.IP.String(), Port: own.Port, Advertise: p.Addrs[p.Index]}}
	for _, route := range p.Addrs {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: route})
	}
	s, err := server.NewServer(o)
	if err != nil {
		return err
	}
	s.Start()
	if c.servers = append(c.servers, s); !s.ReadyForConnections(time.Minute) {
		return fmt.Errorf("server %d has not started", p.Index)
	}
	return nil
}

// Main is the main function of a command.
func Main(name string, synced bool) {
	if !guest.Requested() {
		system.Main(name, Module, func(dir string) (system.System, error) { return open(dir, synced) })
		return
	}
	guest.Serve(func(p guest.Place) (m guest.Member, err error) {
		c := &cluster{}
		if err = c.add(p, synced); err == nil {
			m.KV, err = c.declare(context.Background())
		}
		m.Leads = func() bool { return c.servers[0].JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, streamName) }
		m.Stop = func() { c.Close() }
		return m, err
	})
}

// declare creates the bucket unless it exists.
func (c *cluster) declare(ctx context.Context) (b bucket, err error) {
	js, err := c.connect("", nats.InProcessServer(c.servers[0]))
	if err != nil {
		return b, err
	}
	err = retry(ctx, func(ctx context.Context) (err error) {
		b.kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucketName, Replicas: system.Members})
		return err
	})
	return b, err
}

// createBucket creates the bucket, waits until all servers have it, and connects to each.
func (c *cluster) createBucket(ctx context.Context) error {
	if _, err := c.declare(ctx); err != nil {
		return fmt.Errorf("create the bucket: %w", err)
	}
	if err := retry(ctx, c.findLeader); err != nil {
		return err
	}
	for _, s := range c.servers {
		b, err := c.bucket(ctx, "", nats.InProcessServer(s))
		if err != nil {
			return err
		}
		c.local = append(c.local, b)
	}
	return nil
}

// findLeader moves the leader to the front, once all servers have caught up.
func (c *cluster) findLeader(context.Context) error {
	const account = server.DEFAULT_GLOBAL_ACCOUNT
	i := slices.IndexFunc(c.servers, func(s *server.Server) bool { return s.JetStreamIsStreamLeader(account, streamName) })
	if i < 0 || slices.ContainsFunc(c.servers, func(s *server.Server) bool { return !s.JetStreamIsStreamCurrent(account, streamName) }) {
		return errors.New("the bucket has no leader, or a server lags behind")
	}
	c.servers[0], c.servers[i] = c.servers[i], c.servers[0]
	return nil
}

// retry calls try until it succeeds. A request that arrives during an election is never answered.
func retry(ctx context.Context, try func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := try(attempt)
		if cancel(); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *cluster) connect(address string, opts ...nats.Option) (jetstream.JetStream, error) {
	conn, err := nats.Connect(address, opts...)
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return jetstream.New(conn)
}

func (c *cluster) bucket(ctx context.Context, address string, opts ...nats.Option) (b bucket, err error) {
	js, err := c.connect(address, opts...)
	if err == nil {
		b.kv, err = js.KeyValue(ctx, bucketName)
	}
	return b, err
}

func (c *cluster) Set(ctx context.Context, key string, value []byte) error {
	return c.local[0].Set(ctx, key, value)
}

func (c *cluster) Get(ctx context.Context, key string) ([]byte, error) { return c.GetAny(ctx, 0, key) }

func (c *cluster) GetAny(ctx context.Context, member int, key string) ([]byte, error) {
	return c.local[member].Get(ctx, key)
}

func (c *cluster) Readers() int  { return len(c.servers) }
func (c *cluster) Majority() int { return len(c.servers)/2 + 1 }

// Remote connects to the leader.
func (c *cluster) Remote() (system.KV, error) {
	return c.bucket(context.Background(), c.servers[0].ClientURL())
}

func (c *cluster) Close() error {
	for _, conn := range c.conns {
		conn.Close()
	}
	for _, s := range c.servers {
		s.Shutdown()
		s.WaitForShutdown()
	}
	return nil
}

// bucket implements system.KV. Any replica may answer a Get from its own state, so the value can be
// stale.
type bucket struct{ kv jetstream.KeyValue }

func (b bucket) Set(ctx context.Context, key string, value []byte) error {
	_, err := b.kv.Put(ctx, key, value)
	return err
}

func (b bucket) Get(ctx context.Context, key string) ([]byte, error) {
	entry, err := b.kv.Get(ctx, key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return entry.Value(), nil
}
