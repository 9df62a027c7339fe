// Command replkv-etcd runs a member of a replkv cluster that serves etcd's v3 API. It accepts etcd's
// flags, environment variables and configuration file.
//
//	replkv-etcd [flags]
//	replkv-etcd import [flags] FILE
//
// With import, it creates the data directory of the first member from an etcd snapshot.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/replkv/replkv/etcd"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "replkv-etcd:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, env func(string) string, stdout, stderr io.Writer) error {
	importing := len(args) > 0 && args[0] == "import"
	if importing {
		args = args[1:]
	}
	o, rest, err := parse(args, env, stderr)
	switch {
	case err != nil:
		return err
	case importing && len(rest) != 1:
		return errors.New("import needs one argument: a file written by etcdctl snapshot save")
	case !importing && len(rest) > 0:
		return fmt.Errorf("unexpected argument %q", rest[0])
	case o.version:
		printVersion(stdout)
		return nil
	}
	if err := o.clean(); err != nil {
		return err
	}
	log, closeLog, err := o.log.open(stdout, stderr)
	if err != nil {
		return err
	}
	defer closeLog()
	o.reportIgnored(log)
	if o.dir, err = storeDir(o.dir, o.hasSocketInDir(), log); err != nil {
		return err
	}
	if importing {
		return o.importSnapshot(ctx, rest[0], log)
	}
	return o.serve(ctx, log, env("NOTIFY_SOCKET"))
}

func (o *options) importSnapshot(ctx context.Context, file string, log *slog.Logger) error {
	o.state = "new" // the server's flags may say existing
	members, err := o.members()
	if err != nil {
		return err
	}
	if len(members) > 1 {
		return errors.New("import creates a cluster with one member: omit --initial-cluster, and start the other members later with --initial-cluster-state=existing")
	}
	cfg, err := o.config(members, log)
	if err != nil {
		return err
	}
	_, err = etcd.Import(ctx, cfg, file)
	return err
}
