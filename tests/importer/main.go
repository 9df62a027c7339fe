// Command importer is an application that uses replkv together with hashicorp/memberlist, Sentry,
// OpenTelemetry and Prometheus' client, as many applications that embed a store do. It is a separate
// module, so that CI can check which dependencies, routes and flags an importer inherits.
//
//	go -C tests/importer run .
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/getsentry/sentry-go"
	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/metrics"
)

func main() {
	ctx, span := noop.NewTracerProvider().Tracer("importer").Start(context.Background(), "run")
	defer span.End()
	if err := errors.Join(run(ctx), checkGlobals()); err != nil {
		sentry.CaptureException(err) // sends nothing, because the SDK is not initialized
		log.Fatal(err)
	}
}

// run opens a store with a single member, and writes the names and addresses of memberlist's nodes
// to it.
func run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "replkv-importer-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	db, err := replkv.Open(replkv.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer db.Close()
	if err := prometheus.Register(metrics.NewCollector(db, nil)); err != nil {
		return err
	}

	list, err := memberlist.Create(config())
	if err != nil {
		return err
	}
	defer list.Shutdown()
	for _, node := range list.Members() {
		if _, err := db.Set(ctx, "members/"+node.Name, []byte(node.Address())); err != nil {
			return err
		}
		item, err := db.Get(ctx, "members/"+node.Name)
		if err != nil || string(item.Value) != node.Address() {
			return fmt.Errorf("reading the written key returned %q with error %v", item.Value, err)
		}
	}
	return db.Shutdown(ctx)
}

func config() *memberlist.Config {
	c := memberlist.DefaultLocalConfig()
	c.Name = "importer"
	c.BindAddr, c.BindPort = "127.0.0.1", 0
	c.LogOutput = io.Discard
	return c
}
