package etcd_test

import (
	"log"
	"net"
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
	if err == nil {
		err = srv.Serve(listener)
	}
	log.Print(err)
}
