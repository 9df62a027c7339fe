// Package shapes runs topics of shapes (see package shape) on replkv and on embedded etcd in turns,
// each in a process of its own. Without a topic, it runs all. Flags after "--" are passed to each
// shape, and override those of the topic.
//
//	go -C bench run . shapes queue add
//	go -C bench run . shapes -systems replkv queue -- -keys 10000
package shapes

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/replkv/replkv/bench/binaries"
)

var flags = flag.NewFlagSet("shapes", flag.ExitOnError)

// Main runs the group with its arguments.
func Main(args []string) error {
	systems := flags.String("systems", "replkv,etcd", "systems to measure, separated by commas")
	library := flags.String("library", "", "absolute `path` of another checkout of replkv, to measure in place of this one")
	flags.Parse(args)
	names, extra := flags.Args(), []string(nil)
	if i := slices.Index(args, "--"); i >= 0 {
		extra = args[i+1:]
		names = slices.DeleteFunc(slices.Clone(names[:len(names)-len(extra)]), func(s string) bool { return s == "--" })
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx, strings.Split(*systems, ","), *library, names, extra)
}

func run(ctx context.Context, systems []string, library string, names, extra []string) error {
	runs, err := runsOf(names)
	if err != nil {
		return err
	}
	bin, err := os.MkdirTemp("", "replkv-shapes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(bin)
	if err := binaries.Build(ctx, bin, systems, library); err != nil {
		return fmt.Errorf("build: %w", err)
	}
	var failed []error // a shape that fails is a result, so the others still run
	for _, line := range runs {
		only, rest, restricted := strings.Cut(line, ": ")
		args := append(strings.Fields(cmp.Or(rest, line)), extra...)
		for _, system := range systems {
			if restricted && system != only || ctx.Err() != nil {
				continue
			}
			fmt.Printf("# go -C bench run ./cmd/%s shape %s\n", system, strings.Join(args, " "))
			if err := binaries.Run(ctx, filepath.Join(bin, system), append([]string{"shape"}, args...)...); err != nil {
				failed = append(failed, fmt.Errorf("%s %s: %w", system, args[0], err))
			}
		}
	}
	return errors.Join(append(failed, ctx.Err())...)
}

// runsOf returns the runs of the named topics, or of all topics if there is no name.
func runsOf(names []string) (runs []string, err error) {
	var known []string
	for _, g := range topics {
		if known = append(known, g.name); len(names) == 0 || slices.Contains(names, g.name) {
			runs = append(runs, g.runs...)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown topic %q; the topics are %s", name, strings.Join(known, ", "))
		}
	}
	return runs, nil
}
