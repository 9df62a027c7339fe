// Command webhooks is a web service that delivers events to its tenants' endpoints. Each endpoint gets
// its events in order, and one that is down does not hold up the others.
//
// It has no authentication, and listens only on loopback. A real service must also refuse URLs that
// lead into its own network. It keeps its store in the folder "data". The URL below stands for a receiver of yours.
//
//	go run ./examples/webhooks
//	curl -X PUT localhost:8080/acme/endpoints/billing -d '"http://localhost:9000/hook"'
//	curl localhost:8080/acme/events -d '{"type": "paid", "data": {"invoice": 7}}'
//	curl 'localhost:8080/acme/events?type=paid'
package main

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("tcp", "localhost:8080")
	if err != nil {
		log.Fatal(err)
	}
	db, err := replkv.Open(replkv.Config{Dir: "data"}) // the rest is the same in a cluster
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(newService(db, http.DefaultTransport).run(ctx, l), db.Close()); err != nil {
		log.Fatal(err)
	}
}

// run serves and delivers until ctx is done or a part fails. It returns when neither needs the store.
func (s *service) run(ctx context.Context, l net.Listener) error {
	srv := &http.Server{
		Handler:           s.routes(),
		ReadHeaderTimeout: 10 * time.Second,
	}
	running, fail := context.WithCancelCause(ctx)
	var parts sync.WaitGroup
	parts.Go(func() { fail(srv.Serve(l)) })
	parts.Go(func() { fail(s.deliveries.Work(running, slots, s.deliver)) })
	<-running.Done()
	var failure error
	if ctx.Err() == nil {
		failure = context.Cause(running)
	}
	stopping, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	defer parts.Wait()
	return errors.Join(failure, srv.Shutdown(stopping))
}
