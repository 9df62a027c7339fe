package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/replkv/replkv/bench/guest"
	"github.com/replkv/replkv/bench/system"
)

// cluster consists of servers, the first of which is the leader.
type cluster struct {
	servers []*embed.Etcd
	local   []*clientv3.Client // one for each server, without a network
	remote  []*clientv3.Client
}

func open(dir string) (system.System, error) {
	peers, err := system.NewPeers(dir, system.Members)
	if err != nil {
		return nil, err
	}
	c := &cluster{}
	if err := c.open(peers, func(*embed.Config) {}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) open(peers []*system.Peer, adjust func(*embed.Config)) error {
	clients, err := system.FreeAddrs(len(peers))
	if err != nil {
		return err
	}
	var table []string
	for _, p := range peers {
		table = append(table, p.Name+"=http://"+p.Addr)
	}
	for i, p := range peers {
		l, err := p.Listen()
		if err != nil {
			return err
		}
		l.Close() // etcd listens by itself
		cfg := config(p, strings.Join(table, ","), l.Addr().String(), clients[i])
		adjust(cfg)
		e, err := embed.StartEtcd(cfg)
		if err != nil {
			return err
		}
		c.servers = append(c.servers, e)
	}
	for _, e := range c.servers {
		select {
		case <-e.Server.ReadyNotify():
		case err := <-e.Err():
			return err
		case <-time.After(2 * time.Minute):
			return errors.New("not ready after 2 minutes")
		}
	}
	for i, e := range c.servers {
		if e.Server.Leader() == e.Server.MemberID() {
			c.servers[0], c.servers[i] = e, c.servers[0]
		}
	}
	for _, e := range c.servers {
		c.local = append(c.local, v3client.New(e.Server))
	}
	if e := c.servers[0].Server; e.Leader() != e.MemberID() {
		return errors.New("there is no leader")
	}
	return nil
}

// config returns etcd's default configuration with our addresses and less logging.
func config(p *system.Peer, table, listen, client string) *embed.Config {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.Name, cfg.InitialCluster = p.Dir, p.Name, table
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = urls(listen), urls(p.Addr)
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = urls(client), urls(client)
	cfg.LogLevel = "error"
	return cfg
}

func urls(addr string) []url.URL { return []url.URL{{Scheme: "http", Host: addr}} }

func (c *cluster) Set(ctx context.Context, key string, value []byte) error {
	return kv{c.local[0]}.Set(ctx, key, value)
}

func (c *cluster) Get(ctx context.Context, key string) ([]byte, error) { return c.GetAny(ctx, 0, key) }

func (c *cluster) GetAny(ctx context.Context, member int, key string) ([]byte, error) {
	return kv{c.local[member]}.Get(ctx, key)
}

func (c *cluster) Readers() int  { return len(c.servers) }
func (c *cluster) Majority() int { return len(c.servers)/2 + 1 }

// Remote connects only to the leader. If the client had all endpoints, it would alternate between
// them, and two thirds of the writes would take an additional hop.
func (c *cluster) Remote() (system.KV, error) {
	cl, err := clientv3.New(clientv3.Config{Endpoints: []string{c.servers[0].Config().AdvertiseClientUrls[0].Host},
		DialTimeout: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	c.remote = append(c.remote, cl)
	return kv{cl}, nil
}

func (c *cluster) Close() error {
	for _, cl := range append(c.remote, c.local...) {
		_ = cl.Close() // an in-process client cancels its own ctx, and returns the resulting error
	}
	for _, e := range c.servers {
		e.Close()
	}
	return nil
}

// kv implements system.KV with either kind of client. Get is linearizable, which is etcd's default.
type kv struct{ c *clientv3.Client }

func (k kv) Set(ctx context.Context, key string, value []byte) error {
	_, err := k.c.Put(ctx, key, string(value))
	return err
}

func (k kv) Get(ctx context.Context, key string) ([]byte, error) {
	res, err := k.c.Get(ctx, key)
	if err != nil || len(res.Kvs) == 0 {
		return nil, err
	}
	return res.Kvs[0].Value, nil
}

// openGuest starts one server. Its peers use TLS, as replkv's do.
func openGuest(p guest.Place) (guest.Member, error) {
	cfg := config(&system.Peer{Name: fmt.Sprint("m", p.Index), Dir: p.Dir, Addr: p.Addrs[p.Index]},
		fmt.Sprintf("m0=https://%s,m1=https://%s,m2=https://%s", p.Addrs[0], p.Addrs[1], p.Addrs[2]), p.Listen, "127.0.0.1:0")
	cfg.ListenPeerUrls[0].Scheme, cfg.AdvertisePeerUrls[0].Scheme = "https", "https"
	cfg.PeerAutoTLS, cfg.SelfSignedCertValidity, cfg.LogLevel = true, 1, "panic"
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return guest.Member{}, err
	}
	<-e.Server.ReadyNotify()
	return guest.Member{KV: store{kv{v3client.New(e.Server)}}, Leads: func() bool { return e.Server.Leader() == e.Server.MemberID() }, Stop: e.Close}, nil
}
