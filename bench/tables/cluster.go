package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/system"
	"github.com/replkv/replkv/client"
)

type cluster struct {
	members []*replkv.DB
	leader  *replkv.DB
	client  *client.Client // connected to the leader
}

// withCluster calls fn with a new cluster on TCP and on disk, and removes it afterwards.
func withCluster(ctx context.Context, fn func(context.Context, *cluster) error) error {
	data, err := os.MkdirTemp(*dir, "replkv-tables-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(data)
	peers, err := system.NewPeers(data, system.Members)
	if err != nil {
		return err
	}
	cfg := replkv.Config{InsecurePeers: true, Logger: slog.New(slog.DiscardHandler)}
	for _, p := range peers {
		cfg.InitialCluster = append(cfg.InitialCluster, replkv.Member{ID: p.Name, Addr: p.Addr})
	}
	var c cluster
	for _, p := range peers {
		cfg.Dir, cfg.ID, cfg.Addr = p.Dir, p.Name, p.Addr
		if cfg.Listener, err = p.Listen(); err != nil {
			return err
		}
		db, err := replkv.Open(cfg)
		if err != nil {
			return err
		}
		defer db.Close()
		c.members = append(c.members, db)
	}
	if err := c.members[0].Ready(ctx); err != nil {
		return err
	}
	i := slices.IndexFunc(c.members, func(db *replkv.DB) bool { return db.Status().Role == "leader" })
	if i < 0 {
		return errors.New("there is no leader")
	}
	c.leader = c.members[i]

	srv := grpc.NewServer(replkv.ServerOptions()...)
	defer srv.Stop()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err, c.leader.RegisterClient(srv)); err != nil {
		return err
	}
	go srv.Serve(l)
	if c.client, err = client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true}); err != nil {
		return err
	}
	defer c.client.Close()
	return fn(ctx, &c)
}
