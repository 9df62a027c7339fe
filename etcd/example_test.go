package etcd_test

import (
	"context"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
)

func ExampleRegister() {
	db, err := replkv.Open(replkv.Config{Dir: "data", HistoryAge: -1}) // etcd never compacts by itself
	if err != nil {
		log.Fatal(err)
	}
	srv := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second})) // etcd's clients send pings
	err = etcd.Register(db, srv, etcd.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:2379")
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(listener) }()
	select {
	case <-ctx.Done():
	case err := <-failed:
		log.Print(err)
	}
	if err := db.ShutdownWith(context.Background(), srv); err != nil {
		log.Print(err)
	}
}
