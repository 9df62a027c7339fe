// Command bench runs one group of benchmarks. README.md describes them.
//
//	go -C bench run . GROUP [flags]
package main

import (
	"fmt"
	"os"

	"github.com/replkv/replkv/bench/archive"
	"github.com/replkv/replkv/bench/guest"
	"github.com/replkv/replkv/bench/large"
	"github.com/replkv/replkv/bench/reads"
	"github.com/replkv/replkv/bench/servers"
	"github.com/replkv/replkv/bench/shapes"
	"github.com/replkv/replkv/bench/single"
	"github.com/replkv/replkv/bench/tables"
)

var groups = []struct {
	name, measures string
	run            func(args []string) error
}{
	{"single", "one store, against bbolt, Badger, Pebble and SQLite", single.Main},
	{"guest", "round trips, failover, a busy application and the idle cost, against etcd and NATS", guest.Main},
	{"shapes", "queues, counters and watches, against embedded etcd", shapes.Main},
	{"reads", "long, reverse and keys-only Scans of larger values, against plain Pebble and embedded etcd", reads.Main},
	{"tables", "bulk writes, indexes and package queue", tables.Main},
	{"archive", "what an archive costs, and how fast data comes back", archive.Main},
	{"large", "snapshots, new members, restarts and reads with much data", large.Main},
	{"servers", "replkv-etcd against etcd, each as three processes", servers.Main},
}

func main() {
	for _, g := range groups {
		if len(os.Args) < 2 || os.Args[1] != g.name {
			continue
		}
		if err := g.run(os.Args[2:]); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", g.name, err)
			os.Exit(1)
		}
		return
	}
	fmt.Fprintln(os.Stderr, "usage: go -C bench run . GROUP [flags]\n\nGROUP -h lists the flags. The groups measure:")
	for _, g := range groups {
		fmt.Fprintf(os.Stderr, "  %-9s %s\n", g.name, g.measures)
	}
	os.Exit(2)
}
