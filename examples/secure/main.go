// Command secure is a replicated gRPC service. Its members talk on their own port, protected by a
// secret. Its own service and the store's clients share a server with TLS and a token.
//
// Create a certificate and the two secrets:
//
//	openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop -addext subjectAltName=IP:127.0.0.1 -out shop.crt -keyout shop.key
//	export REPLKV_SECRET=$(openssl rand -hex 32) SHOP_TOKEN=$(openssl rand -hex 32)
//
// Then start three replicas:
//
//	go run ./examples/secure -id a -addr 127.0.0.1:8441 &
//	go run ./examples/secure -id b -addr 127.0.0.1:8442 &
//	go run ./examples/secure -id c -addr 127.0.0.1:8443 &
//
// Callers trust shop.crt, and send the metadata "authorization: Bearer $SHOP_TOKEN".
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/replkv/replkv"
)

func main() {
	id := flag.String("id", "a", "this replica's `name` in -peers")
	peers := flag.String("peers", "a=127.0.0.1:7001,b=127.0.0.1:7002,c=127.0.0.1:7003", "`list` of all replicas")
	addr := flag.String("addr", "127.0.0.1:8441", "`address` for callers")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *id, *peers, *addr); err != nil {
		log.Fatal(err)
	}
}

// run serves until ctx is done, or the store or the server fails.
func run(ctx context.Context, id, peers, addr string) error {
	token := os.Getenv("SHOP_TOKEN")
	if token == "" {
		return errors.New("set SHOP_TOKEN to the token that callers must send")
	}
	creds, err := credentials.NewServerTLSFromFile("shop.crt", "shop.key")
	if err != nil {
		return err
	}
	db, err := replkv.Open(replkv.Config{Dir: "data/" + id, ID: id, Peers: peers, Voters: 3,
		Secret: os.Getenv("REPLKV_SECRET"), Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer db.Close()

	srv := grpc.NewServer(append(replkv.ServerOptions(), grpc.Creds(creds))...)
	s := &shop{db: db, token: token}
	srv.RegisterService(&shopService, s) // the application's own service
	if err := db.RegisterClient(srv, replkv.Authorize(s.authorize)); err != nil {
		return err
	}
	if err := db.Ready(ctx); err != nil { // waits for the other replicas
		return err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(replkv.LimitListener(l, 0)) }()
	log.Print("serving at ", l.Addr())

	select {
	case <-ctx.Done():
	case <-db.Done():
		err = db.Err()
	case err = <-failed:
	}
	leave, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return errors.Join(err, db.ShutdownWith(leave, srv))
}
