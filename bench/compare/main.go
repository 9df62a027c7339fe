package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/system"
)

// systems lists the systems that have a binary under cmd.
var systems = []string{"replkv", "etcd", "dragonboat", "dragonboatdisk", "handraft", "natssync", "nats", "pebble"}

type options struct {
	systems   []string
	workloads []string
	rounds    int
	format    string
	out       string
	fresh     bool
	verify    bool
	settle    time.Duration
	child     childOptions
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	o, err := parse(os.Args[1:])
	if err == nil {
		err = run(ctx, o, os.Stdout, os.Stderr)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	names := f.String("systems", strings.Join(systems, ","), "systems to run, separated by commas")
	workloads := f.String("workloads", system.QuickWorkloads(), "workloads to run, separated by commas")
	f.IntVar(&o.rounds, "rounds", requiredRounds, "number of rounds; each one measures all systems")
	f.StringVar(&o.format, "format", "table", `"table", or "bench" for benchstat`)
	f.StringVar(&o.out, "out", "", "append the results to this file, one JSON object per line")
	f.BoolVar(&o.fresh, "fresh", false, "start a new process and cluster for each workload instead of each round")
	f.BoolVar(&o.verify, "verify", true, "first check that the systems sync their writes and serve linearizable reads, as far as they claim to")
	f.DurationVar(&o.settle, "settle", 20*time.Second, "maximum time to wait until the machine is idle before each process is started")
	f.DurationVar(&o.child.duration, "duration", 0, "duration of each workload (default 4s, steady: 16m)")
	f.DurationVar(&o.child.history, "history", 0, "how long replkv keeps history (default: the library's default)")
	f.DurationVar(&o.child.warmup, "warmup", time.Second, "warm-up before each workload")
	f.IntVar(&o.child.value, "value", 256, "size of a value in bytes")
	f.IntVar(&o.child.keys, "keys", 100_000, "number of keys, which are written first")
	f.StringVar(&o.child.dir, "dir", "", "directory for the data (default: a temporary directory)")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.systems, o.workloads = strings.Split(*names, ","), strings.Split(*workloads, ",")
	if o.format != "table" && o.format != "bench" {
		return o, fmt.Errorf("unknown format %q", o.format)
	}
	_, err := system.FindWorkloads(o.workloads)
	return o, errors.Join(err, checkSystems(o.systems))
}

func run(ctx context.Context, o options, stdout, stderr io.Writer) error {
	bin, err := build(ctx, o.systems)
	if err != nil {
		return err
	}
	defer bin.remove()
	verified := map[string]error{}
	for _, s := range o.systems {
		if !o.verify {
			verified[s] = errNotVerified
			continue
		}
		outcome, err := verify(ctx, bin, s, o.child)
		if errors.Is(err, errNoTracer) || ctx.Err() != nil {
			return err
		}
		verified[s] = err
		fmt.Fprintf(stderr, "verify %s: %s%s\n", s, outcome, orError(err))
	}
	results, failures := measure(ctx, o, bin, stderr)
	if o.format == "bench" {
		printBench(stdout, results)
	} else {
		printTables(stdout, newTable(results, o.rounds, verified))
	}
	return errors.Join(failures, ctx.Err())
}

// measure runs the rounds. If a system fails, its results for that round are missing, but the
// measurements continue.
func measure(ctx context.Context, o options, bin binaries, stderr io.Writer) (results []system.Result, failures error) {
	for round := range o.rounds {
		lists := [][]string{o.workloads}
		if o.fresh {
			lists = nil
			for _, w := range o.workloads {
				lists = append(lists, []string{w})
			}
		}
		for _, list := range lists {
			for _, s := range rotated(o.systems, round) {
				if ctx.Err() != nil {
					return results, failures
				}
				settle(ctx, o.settle)
				fmt.Fprintf(stderr, "round %d: %s %s\n", round+1, s, strings.Join(list, " "))
				rs, err := bin.measure(ctx, s, list, o.child)
				for i := range rs {
					rs[i].Round = round + 1
				}
				results = append(results, rs...)
				if err = errors.Join(err, save(o.out, rs)); err != nil {
					fmt.Fprintf(stderr, "round %d: %v\n", round+1, err)
					failures = errors.Join(failures, fmt.Errorf("round %d: %w", round+1, err))
				}
			}
		}
	}
	return results, failures
}

// rotated makes each round begin with a different system, so that recurring disturbances do not
// always affect the same one.
func rotated(names []string, n int) []string {
	n %= len(names)
	return append(append([]string{}, names[n:]...), names[:n]...)
}

// settle waits until other processes have been idle for a second, but no longer than limit. If they
// remain active, the results may be marked as disturbed.
func settle(ctx context.Context, limit time.Duration) {
	for until := time.Now().Add(limit); time.Now().Before(until) && ctx.Err() == nil; {
		before := load.MachineCPU()
		time.Sleep(time.Second)
		if (load.MachineCPU() - before).Seconds() < disturbance {
			return
		}
	}
}

// save appends results to a file, as one JSON object per line, so that they are not lost if a later
// round fails.
func save(name string, results []system.Result) (err error) {
	if name == "" {
		return nil
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	e := json.NewEncoder(f)
	for _, r := range results {
		if err := e.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

func orError(err error) string {
	if err == nil {
		return ""
	}
	return "FAILED: " + err.Error()
}
