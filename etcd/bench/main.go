// Command bench compares replkv-etcd with etcd. Both run as clusters of three processes with
// default durability, and etcd's client generates the load. It needs Linux.
//
//	go -C etcd run ./bench
//	go -C etcd run ./bench -keys 3000000 -rows get
package main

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

var (
	rounds   = flag.Int("rounds", 3, "how many times to run each system; the results are medians")
	duration = flag.Duration("duration", 3*time.Second, "duration of each measurement")
	keys     = flag.Int("keys", 0, "number of keys to load before the measurements (default: depends on the row)")
	only     = flag.String("rows", ".", "regular expression for the rows to measure")
	dir      = flag.String("dir", "", "directory for the data (default: the system's temporary directory)")
)

var systems = []string{"go.etcd.io/etcd/server/v3", "./cmd/replkv-etcd"}

// result contains the measured value, in the row's unit, and the servers' CPU time in µs per
// operation.
type result struct{ value, cpu float64 }

func (r *result) time() string {
	if r.cpu == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f µs", r.cpu)
}

type row struct {
	name, unit string
	keys       int // consecutive rows with the same number of keys share a cluster
	run        func(context.Context, *cluster) (result, error)
}

var rows = []row{
	// With more keys, the watches would fit into memory that the loading has left unused.
	{"memory for 5,000 idle watches", " MB", 100, idleMemory},
	{"memory", " MB", 50_000, memory},
	{"CPU time with 5,000 idle watches", " ms/s", 50_000, idleCPU},
	{"put, 1 client", "/s", 50_000, put(1)},
	{"put, 64 clients", "/s", 50_000, put(64)},
	{"put, 512 clients", "/s", 50_000, put(512)},
	{"get, 1 client", "/s", 50_000, get(1, 1)},
	{"get, 64 clients", "/s", 50_000, get(64, 1)},
	{"get, 512 clients", "/s", 50_000, get(512, 1)},
	{"range of 10 keys, 64 clients", "/s", 50_000, get(64, 10)},
	{"range of 50,000 keys, 1 client", "/s", 50_000, get(1, 50_000)},
	{"one key to 1,000 watchers", " events/s", 50_000, fanOut},
	{"memory of a large store", " MB", 3_000_000, memory},
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run() error {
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
	for i, pkg := range systems {
		build := exec.Command("go", "build", "-o", binary(work, i), pkg)
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return fmt.Errorf("build %s: %w", pkg, err)
		}
	}
	fmt.Println("| | keys | etcd | replkv | replkv / etcd | server CPU of etcd | of replkv |\n|---|---|---|---|---|---|---|")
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

// compare measures rows with the same number of keys on both systems in turn, and prints them.
func compare(work string, rows []row) error {
	results := make([][2][]result, len(rows))
	for round := range *rounds {
		for turn := range systems {
			system := (round + turn) % len(systems)
			if err := measure(binary(work, system), filepath.Join(work, "data"), rows, func(i int, r result) {
				results[i][system] = append(results[i][system], r)
				fmt.Fprintf(os.Stderr, "round %d, %s, %s: %.0f%s, %.0f µs\n", round+1, systems[system], rows[i].name, r.value, rows[i].unit, r.cpu)
			}); err != nil {
				return fmt.Errorf("%s: %w", systems[system], err)
			}
		}
	}
	for i, r := range rows {
		etcd, replkv := median(results[i][0]), median(results[i][1])
		fmt.Printf("| %s | %d | %.0f%s | %.0f%s | %.2f | %s | %s |\n",
			r.name, r.keys, etcd.value, r.unit, replkv.value, r.unit, replkv.value/etcd.value, etcd.time(), replkv.time())
	}
	return nil
}

func binary(work string, system int) string { return filepath.Join(work, fmt.Sprint("server", system)) }

func median(all []result) (m result) {
	for _, field := range []func(*result) *float64{func(r *result) *float64 { return &r.value }, func(r *result) *float64 { return &r.cpu }} {
		var values []float64
		for i := range all {
			values = append(values, *field(&all[i]))
		}
		slices.Sort(values)
		*field(&m) = values[len(values)/2]
	}
	return m
}

// measure runs all rows on a new cluster.
func measure(binary, dir string, rows []row, report func(int, result)) (err error) {
	defer os.RemoveAll(dir)
	c, err := start(binary, dir)
	defer func() { err = errors.Join(err, c.close()) }()
	if err != nil {
		return err
	}
	if err := c.fill(context.Background(), rows[0].keys); err != nil {
		return fmt.Errorf("load keys: %w", err)
	}
	for i, r := range rows {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // also ends the watches
		one, err := r.run(ctx, c)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		report(i, one)
	}
	return nil
}
