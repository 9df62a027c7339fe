package single

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/replkv/replkv/bench/binaries"
	"github.com/replkv/replkv/bench/load"
)

// systems lists the commands that implement Store.
var systems = []string{"replkv", "bbolt", "badger", "pebble", "sqlite"}

// A column is a store with its results, by row.
type column struct {
	name, binary, dir string
	samples           map[string][]float64
}

// Main runs the group with its arguments.
func Main(args []string) (err error) {
	var o order
	flags := flag.NewFlagSet("single", flag.ExitOnError)
	flags.IntVar(&o.Keys, "keys", 1_000_000, "number of keys")
	flags.DurationVar(&o.RowTime, "row", time.Second, "how long the calls of a row are repeated")
	names := flags.String("systems", strings.Join(systems, ","), "stores, separated by commas; NAME=PATH is replkv from the checkout at an absolute path")
	rounds := flags.Int("rounds", 3, "number of rounds")
	concurrent := flags.Bool("concurrent", false, fmt.Sprintf("measure only the reads with %d callers", Callers))
	flags.Parse(args)
	if o.Keys < 1000 || o.RowTime <= 0 || *rounds < 1 || flags.NArg() > 0 {
		return errors.New("the group takes only flags, and needs at least 1000 keys, a positive -row and a round")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	temp, err := os.MkdirTemp("", "replkv-single-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	columns, err := build(ctx, temp, strings.Split(*names, ","))
	if err != nil {
		return fmt.Errorf("build: %w", err)
	}
	var rows []string
	phases := slices.Concat([]phase{loading}, slices.Repeat([]phase{empty, reading}, *rounds),
		slices.Repeat([]phase{sharing}, *rounds), slices.Repeat([]phase{writing, using}, *rounds))
	if *concurrent {
		phases = slices.Concat([]phase{loading}, slices.Repeat([]phase{sharing}, *rounds))
	}
	for turn, phase := range phases {
		for i := range columns {
			o.Phase = phase
			if rows, err = columns[(turn+i)%len(columns)].run(ctx, o, rows); err != nil {
				return err
			}
		}
		if *concurrent && phase == loading {
			rows = nil // leaves out the size on disk
		}
	}
	return printTable(rows, columns)
}

func build(ctx context.Context, temp string, names []string) (columns []column, err error) {
	for _, word := range names {
		name, library, other := strings.Cut(word, "=")
		system := name
		if other {
			system = "replkv"
		}
		if !slices.Contains(systems, system) {
			return nil, fmt.Errorf("%q is neither NAME=PATH nor one of %v", word, systems)
		}
		dir, err := os.MkdirTemp(temp, "")
		if err == nil {
			err = binaries.Build(ctx, dir, []string{system}, library)
		}
		if err != nil {
			return nil, err
		}
		columns = append(columns, column{name, filepath.Join(dir, system), filepath.Join(dir, "full"), map[string][]float64{}})
	}
	return columns, nil
}

// run runs a phase, and adds the rows that are new.
func (c column) run(ctx context.Context, o order, rows []string) ([]string, error) {
	o.Dir = c.dir
	encoded, _ := json.Marshal(o) // cannot fail
	cmd := exec.CommandContext(ctx, c.binary, argument, string(encoded))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	var results []result
	if err = cmp.Or(err, json.Unmarshal(out, &results)); err != nil {
		return nil, fmt.Errorf("%s, phase %s: %w", c.name, o.Phase, err)
	}
	for _, r := range results {
		if c.samples[r.Row] = append(c.samples[r.Row], r.Value); !slices.Contains(rows, r.Row) {
			rows = append(rows, r.Row)
		}
	}
	return rows, nil
}

func printTable(rows []string, columns []column) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "medians; us of CPU time unless stated")
	for _, c := range columns {
		fmt.Fprint(w, "\t", c.name)
	}
	for _, row := range rows {
		fmt.Fprint(w, "\n", row)
		for _, c := range columns {
			if len(c.samples[row]) == 0 {
				fmt.Fprint(w, "\t-")
				continue
			}
			fmt.Fprintf(w, "\t%.2f", load.Median(c.samples[row]))
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}
