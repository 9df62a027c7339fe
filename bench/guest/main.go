// Package guest measures what a store costs in a server with a light load: round trips, failover, a
// busy application, and being idle. Each member is a process of a command under cmd.
//
//	go -C bench run . guest -rtt 2ms calls failover
package guest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/replkv/replkv/bench/binaries"
	"github.com/replkv/replkv/internal/base/wait"
)

var parts = map[string]struct {
	run func(*cluster, report)
	// A delayed part mostly waits, so it runs for all systems at once. The others use the plain
	// network and disk.
	delayed bool
}{"calls": {calls, true}, "failover": {failover, true}, "busy": {busy, true}, "idle": {idle, false}, "rates": {rates, false}}

// Main runs the group with its arguments.
func Main(args []string) (err error) {
	flags := flag.NewFlagSet("guest", flag.ExitOnError)
	list := flags.String("systems", "replkv,etcd,natssync", "the commands under cmd to measure; nats works too")
	rtt := flags.Duration("rtt", 20*time.Millisecond, "round trip between members")
	sync := flags.Duration("sync", 4*time.Millisecond, "added to each sync; needs strace")
	library := flags.String("library", "", "absolute path of another checkout of replkv")
	flags.Parse(args)
	names, systems := flags.Args(), strings.Split(*list, ",")
	if len(names) == 0 {
		names = []string{"calls", "failover", "busy", "idle", "rates"}
	}
	for _, name := range names {
		if parts[name].run == nil {
			return fmt.Errorf("unknown part %q: there are calls, failover, busy, idle and rates", name)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "replkv-guest-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := binaries.Build(ctx, dir, systems, *library); err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		if parts[name].delayed {
			errs = append(errs, wait.All(systems, func(system string) error { return measure(ctx, filepath.Join(dir, system), name, *rtt, *sync) })...)
			continue
		}
		for _, system := range systems {
			errs = append(errs, measure(ctx, filepath.Join(dir, system), name, 0, 0))
		}
	}
	return errors.Join(errs...)
}

// measure runs one part on a new cluster.
func measure(ctx context.Context, program, part string, rtt, sync time.Duration) error {
	c, system := &cluster{program: program, rtt: rtt, sync: sync}, filepath.Base(program)
	c.ctx, c.fail = context.WithCancelCause(ctx)
	defer c.fail(nil)
	c.open(program + "-" + part)
	for _, h := range c.hosts {
		defer h.kill()
	}
	parts[part].run(c, func(name string, value float64, failed int64) {
		if c.ctx.Err() == nil {
			fmt.Printf("%-52s %-9s %9.1f %6d failed\n", name, system, value, failed)
		}
	})
	if err := context.Cause(c.ctx); err != nil {
		return fmt.Errorf("%s of %s: %w", part, system, err)
	}
	return nil
}
