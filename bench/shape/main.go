package shape

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"
)

var shapes = map[string]func(*run){
	"basic": basic, "grow": grow, "counter": counter, "ycsb": ycsb,
	"queue": queue, "beside": beside, "catchup": catchup, "watches": watches, "space": space,
}

// options contains the flags of a shape.
type options struct {
	members, keys, value, intervals int
	rtt, think, duration            time.Duration
	on, callers, ops                string
	dir, profile                    string
}

// Requested reports whether the command line is "shape NAME [flags]".
func Requested() bool { return len(os.Args) > 1 && os.Args[1] == "shape" }

// Main is the main function of a system's binary if a shape was requested.
func Main(system string, open Open) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal kills the process
	if err := Run(ctx, system, open, flag.CommandLine, os.Args[2:], os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", system, err)
		os.Exit(1)
	}
}

// Run runs the shape named in args[0] on a new cluster, and prints a line for each figure. It adds
// the shapes' flags to flags, and parses the rest of args.
func Run(ctx context.Context, system string, open Open, flags *flag.FlagSet, args []string, out io.Writer) (err error) {
	var o options
	flags.IntVar(&o.members, "members", 3, "number of members")
	flags.DurationVar(&o.rtt, "rtt", 0, "round-trip time between members")
	flags.StringVar(&o.on, "on", "leader", "where the callers run: a list of leader, follower and all")
	flags.StringVar(&o.callers, "callers", "64", "a list of numbers of callers")
	flags.DurationVar(&o.think, "think", 0, "mean of a random pause before each call, so that calls arrive independently")
	flags.StringVar(&o.ops, "ops", "", "a list that selects among the shape's operations")
	flags.IntVar(&o.keys, "keys", 100_000, "size of the shape: keys, items, changes or watches")
	flags.IntVar(&o.value, "value", 256, "size of a value in bytes, at least 8")
	flags.DurationVar(&o.duration, "duration", 2*time.Second, "length of each measurement")
	flags.IntVar(&o.intervals, "intervals", 1, "report each measurement in this many parts")
	flags.StringVar(&o.dir, "dir", "", "directory for the data (default: a temporary directory)")
	flags.StringVar(&o.profile, "cpuprofile", "", "prefix of CPU profiles, one for each measurement")
	if len(args) == 0 || shapes[args[0]] == nil {
		return fmt.Errorf("the shape must be one of %v", slices.Sorted(maps.Keys(shapes)))
	}
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if o.members < 1 || o.keys < 10 || o.value < 8 || o.duration <= 0 || flags.NArg() > 0 {
		return errors.New("a shape takes only flags, and needs a duration and at least 1 member, 10 keys and values of 8 bytes")
	}
	if o.dir, err = os.MkdirTemp(o.dir, "replkv-shape-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	r := &run{options: o, label: fmt.Sprintf("%-6s %s", system, args[0]), out: out, open: open}
	r.ctx, r.fail = context.WithCancelCause(ctx)
	if r.start() {
		shapes[args[0]](r)
	}
	err = context.Cause(r.ctx)
	r.fail(nil) // ends watches and proxies
	r.background.Wait()
	return errors.Join(err, r.refused, r.close())
}

// profiled writes a CPU profile until the returned function is called, if the flag asks for it.
func (r *run) profiled() (stop func()) {
	if r.profile == "" {
		return func() {}
	}
	r.profiles++
	f, err := os.Create(fmt.Sprintf("%s%d.pprof", r.profile, r.profiles))
	if r.check(err) {
		r.check(pprof.StartCPUProfile(f))
	}
	return func() {
		pprof.StopCPUProfile()
		r.check(f.Close())
	}
}
