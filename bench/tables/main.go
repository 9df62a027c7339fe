// Package tables measures bulk writes, tables with indexes and package queue on three members in
// one process. It compares each with a simpler operation in interleaved rounds, and prints the
// medians.
//
//	go -C bench run . tables [-rounds 3] [-n 20000] [bulk] [indexes] [queue] [growth]
package tables

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
)

var flags = flag.NewFlagSet("tables", flag.ExitOnError)

var (
	rounds = flags.Int("rounds", 3, "number of rounds")
	size   = flags.Int("n", 20_000, "keys, records or jobs in each measurement")
	dir    = flags.String("dir", "", "directory for the data (default: a temporary directory)")
)

// A contender is one line of the output. run does a round, with keys that begin with prefix.
type contender struct {
	name string
	run  func(prefix string) (load.Measure, error)
}

var topics = map[string]func(context.Context, *embedded.Cluster) error{"bulk": bulk, "indexes": indexes, "queue": jobs, "growth": growth}

// Main runs the group with its arguments.
func Main(args []string) error {
	flags.Parse(args)
	names := flags.Args()
	if len(names) == 0 {
		names = []string{"bulk", "indexes", "queue", "growth"}
	}
	if *rounds < 1 || *size < 10 || slices.ContainsFunc(names, func(name string) bool { return topics[name] == nil }) {
		return errors.New("the topics are bulk, indexes, queue and growth; -rounds must be at least 1, and -n at least 10")
	}
	for _, name := range names {
		if err := embedded.Run(context.Background(), replkv.Config{Dir: *dir}, topics[name]); err != nil {
			return err
		}
	}
	return nil
}

// compare runs the contenders in turns, and compares them with the first.
func compare(contenders ...contender) error {
	results := make([][]load.Measure, len(contenders))
	for round := range *rounds {
		for turn := range contenders {
			i := (round + turn) % len(contenders)
			m, err := contenders[i].run(fmt.Sprintf("%d/%d/", round, i))
			if err != nil {
				return fmt.Errorf("%s: %w", contenders[i].name, err)
			}
			results[i] = append(results[i], m)
		}
	}
	rate := func(m load.Measure) float64 { return m.OpsPerSecond }
	cpu := func(m load.Measure) float64 { return m.CPUSecondsPerKop * 1000 }
	for i, c := range contenders {
		fmt.Printf("%-44s ops/s=%-7.0f cpu_us/op=%-6.1f rate/first=%-5.2f cpu/first=%-5.2f others=%.2f\n", c.name,
			median(results[i], rate), median(results[i], cpu),
			median(results[i], rate)/median(results[0], rate), median(results[i], cpu)/median(results[0], cpu),
			median(results[i], func(m load.Measure) float64 { return m.OthersCPU }))
	}
	fmt.Println()
	return nil
}

func median(all []load.Measure, figure func(load.Measure) float64) float64 {
	var values []float64
	for _, m := range all {
		values = append(values, figure(m))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func timed(ops int, fn func() error) (m load.Measure, err error) {
	m = load.Timed(ops, func() { err = fn() })
	return m, err
}
