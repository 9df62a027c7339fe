// Command tls runs three members that authenticate each other with certificates. A single authority
// has issued a certificate for each member's ID. The members pick up new certificates as soon as
// the files change. In this example, the authority and all members run in one process. In
// production, each machine has a key of its own, and the authority is somewhere else.
//
//	go run ./examples/tls
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/replkv/replkv"
)

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "replkv-tls-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ca, err := newAuthority()
	if err != nil {
		return err
	}
	dbs, err := open(dir, func(cfg *replkv.Config) error {
		files, err := ca.issue(dir, cfg.ID)
		if err == nil {
			cfg.PeerTLS, cfg.PeerCAs = files.TLS(), files.CAs
		}
		return err
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeAll(dbs)) }()

	if _, err := dbs[0].Set(ctx, "secret", []byte("of three")); err != nil {
		return err
	}
	for _, db := range dbs {
		item, err := db.Get(ctx, "secret")
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s reads %q\n", db.Status().ID, item.Value)
	}
	return nil
}

// open opens the members a, b and c. credentials adds the certificates to each member's
// configuration.
func open(dir string, credentials func(*replkv.Config) error) ([]*replkv.DB, error) {
	var listeners []net.Listener
	var peers []string
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		listeners = append(listeners, l)
		peers = append(peers, id+"="+l.Addr().String())
	}
	var dbs []*replkv.DB
	for i, id := range ids {
		cfg := replkv.Config{Dir: filepath.Join(dir, id), Peers: strings.Join(peers, ","), ID: id, Listener: listeners[i]}
		if err := credentials(&cfg); err != nil {
			return nil, errors.Join(err, closeAll(dbs))
		}
		db, err := replkv.Open(cfg)
		if err != nil {
			return nil, errors.Join(err, closeAll(dbs))
		}
		dbs = append(dbs, db)
	}
	return dbs, nil
}

func closeAll(dbs []*replkv.DB) error {
	var errs []error
	for _, db := range dbs {
		errs = append(errs, db.Close())
	}
	return errors.Join(errs...)
}
