// Package servers compares replkv-etcd with etcd. Both run as clusters of three processes with
// default durability, and etcd's client generates the load. The two clusters run side by side and
// receive the load in short turns. It needs Linux.
//
//	go -C bench run . servers
//	go -C bench run . servers -keys 3000000 -rows get
package servers

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

var flags = flag.NewFlagSet("servers", flag.ExitOnError)

var (
	rounds   = flags.Int("rounds", 3, "how many times to start new clusters; the results are medians")
	duration = flags.Duration("duration", 3*time.Second, "how long each system is under load for a row in each round")
	keys     = flags.Int("keys", 0, "number of keys to load before the measurements (default: depends on the row)")
	only     = flags.String("rows", ".", "regular expression for the rows to measure")
	dir      = flags.String("dir", "", "directory for the data (default: the system's temporary directory)")
)

// A pair has an element for etcd and one for replkv.
type pair[T any] [2]T

// systems contains the packages of the servers, as module etcd sees them.
var systems = pair[string]{"go.etcd.io/etcd/server/v3", "./cmd/replkv-etcd"}

// order returns the systems in the order of the nth round or turn, so that each begins equally
// often.
func order(n int) pair[int] { return pair[int]{n % 2, 1 - n%2} }

// result contains what was measured for one system in one row.
type result struct {
	values []float64     // the other system's value with the same index was measured at about the same time
	cpu    time.Duration // of the servers
	units  int           // operations or events that they served in that time
}

func (r result) cpuPerUnit() string {
	if r.units == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f µs", float64(r.cpu.Microseconds())/float64(r.units))
}

type measurement func(context.Context, pair[*cluster]) (pair[result], error)

type row struct {
	name, unit string
	keys       int // consecutive rows with the same number of keys share their clusters
	run        measurement
}

var rows = []row{
	// With more keys, the watches would fit into memory that the loading has left unused.
	{"memory for 5,000 idle watches", " MB", 100, together(idleMemory)},
	{"memory", " MB", 50_000, together(memory)},
	{"CPU time with 5,000 idle watches", " ms/s", 50_000, together(idleCPU)},
	{"put, 1 client", "/s", 50_000, inTurns(1, 1, put)},
	{"put, 64 clients", "/s", 50_000, inTurns(64, 1, put)},
	{"put, 512 clients", "/s", 50_000, inTurns(512, 1, put)},
	{"get, 1 client", "/s", 50_000, inTurns(1, 1, get(1))},
	{"get, 64 clients", "/s", 50_000, inTurns(64, 1, get(1))},
	{"get, 512 clients", "/s", 50_000, inTurns(512, 1, get(1))},
	{"range of 10 keys, 64 clients", "/s", 50_000, inTurns(64, 1, get(10))},
	{"range of 50,000 keys, 1 client", "/s", 50_000, inTurns(1, 1, get(50_000))},
	{"one key to 1,000 watchers", " events/s", 50_000, inTurns(1, watchers, fanOut)},
	{"memory of a large store", " MB", 3_000_000, together(memory)},
}

// Main runs the group with its arguments.
func Main(args []string) error {
	flags.Parse(args)
	selected, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !selected.MatchString(r.name) })
	for i := range rows {
		rows[i].keys = cmp.Or(*keys, rows[i].keys)
	}
	work, err := os.MkdirTemp(*dir, "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if work, err = filepath.Abs(work); err != nil {
		return err
	}
	for i, pkg := range systems {
		build := exec.Command("go", "-C", "../etcd", "build", "-o", binary(work, i), pkg)
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return fmt.Errorf("build %s: %w", pkg, err)
		}
	}
	fmt.Println("| | keys | etcd | replkv | replkv / etcd | replkv is ahead in | server CPU of etcd | of replkv |\n|---|---|---|---|---|---|---|---|")
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].keys == rows[0].keys {
			n++
		}
		if err := compare(work, rows[:n]); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// compare measures rows with the same number of keys, and prints them.
func compare(work string, rows []row) error {
	results := make([]pair[result], len(rows))
	for round := range *rounds {
		if err := measure(work, round, rows, results); err != nil {
			return err
		}
	}
	for i, r := range rows {
		fmt.Println(r.format(results[i]))
	}
	return nil
}

// format returns a line of the table.
func (r row) format(results pair[result]) string {
	etcd, replkv := results[0], results[1]
	var ratios []float64
	ahead := 0
	for i, theirs := range etcd.values {
		ours := replkv.values[i]
		ratios = append(ratios, ours/theirs)
		if speed := etcd.units > 0; speed && ours > theirs || !speed && ours < theirs {
			ahead++
		}
	}
	return fmt.Sprintf("| %s | %d | %.0f%s | %.0f%s | %.2f | %d of %d | %s | %s |", r.name, r.keys, median(etcd.values), r.unit,
		median(replkv.values), r.unit, median(ratios), ahead, len(ratios), etcd.cpuPerUnit(), replkv.cpuPerUnit())
}

func binary(work string, system int) string { return filepath.Join(work, fmt.Sprint("server", system)) }

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// measure runs all rows on a new cluster of each system, and adds to the rows' results.
func measure(work string, round int, rows []row, results []pair[result]) (err error) {
	data := filepath.Join(work, "data")
	defer os.RemoveAll(data)
	var clusters pair[*cluster]
	for _, i := range order(round) {
		c, failure := start(binary(work, i), filepath.Join(data, fmt.Sprint(i)))
		defer func() { err = errors.Join(err, c.close()) }()
		if failure != nil {
			return fmt.Errorf("start %s: %w", systems[i], failure)
		}
		if err := c.fill(context.Background(), rows[0].keys); err != nil {
			return fmt.Errorf("load keys into %s: %w", systems[i], err)
		}
		clusters[i] = c
	}
	for i, r := range rows {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute+4**duration) // also ends the watches
		measured, err := r.run(ctx, clusters)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		fmt.Fprintln(os.Stderr, "round", round+1, r.format(measured))
		for system, m := range measured {
			sum := &results[i][system]
			sum.values = append(sum.values, m.values...)
			sum.cpu += m.cpu
			sum.units += m.units
		}
	}
	return nil
}
