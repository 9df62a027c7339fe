// Command replay runs a seed of the simulation several times and compares what happened. Each run
// has its own process, and uses a patched Go runtime that makes bubbles deterministic (package
// overlay):
//
//	go -C tests/sim run ./cmd/replay -seed 16
//
// The exit status is 1 if the runs differ or the seed fails. A failing seed fails in the same way
// each time. If the patches do not match the installed Go version, replay says so, and runs each
// seed only once, without the overlay. That tests the seed, but not whether it can be replayed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/replkv/replkv/tests/sim/overlay"
)

func main() {
	var r replay
	flag.StringVar(&r.seeds, "seed", "0", "seeds to run, separated by commas")
	flag.DurationVar(&r.length, "length", 30*time.Second, "virtual length of each run")
	flag.IntVar(&r.times, "times", 2, "how often to run each seed")
	flag.StringVar(&r.schedule, "schedule", "", "any word; each one leads to a different order of goroutines")
	flag.StringVar(&r.profile, "profile", "", "profile of faults")
	flag.StringVar(&r.steps, "steps", "", "positions of the steps that the profile lifecycle takes, separated by commas (default: all)")
	flag.StringVar(&r.out, "out", "", "directory for the reports of all runs (default: none are kept)")
	flag.Parse()
	if err := r.run(); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

type replay struct {
	seeds, schedule, profile, steps, out string
	length                               time.Duration
	times                                int
	binary                               string
}

func (r *replay) run() error {
	dir, err := os.MkdirTemp("", "replkv-replay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if r.out == "" {
		r.out = dir
	}
	if r.out, err = filepath.Abs(r.out); err != nil {
		return err
	}
	if err := r.build(dir); err != nil {
		return err
	}
	var errs []error
	for seed := range strings.SplitSeq(r.seeds, ",") {
		errs = append(errs, r.compare(seed))
	}
	return errors.Join(errs...)
}

// build builds the test binary.
func (r *replay) build(dir string) error {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return err
	}
	patched, err := r.patch(strings.TrimSpace(string(goroot)), dir)
	if err != nil {
		return err
	}
	r.binary = filepath.Join(dir, "sim.test")
	args := append([]string{"test", "-c", "-o", r.binary}, patched...)
	cmd := exec.Command("go", append(args, "github.com/replkv/replkv/tests/sim")...)
	cmd.Env = append(os.Environ(), overlay.BuildEnv...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// patch returns the build arguments that apply the patches to the runtime. If the patches do not
// match the Go version, it returns none, and each seed runs only once.
func (r *replay) patch(goroot, dir string) (args []string, err error) {
	name, err := overlay.Write(goroot, dir)
	if errors.Is(err, overlay.ErrVersion) {
		fmt.Println("replay: NOT REPEATED; running each seed once, without the patched runtime:", err)
		r.times = 1
		return nil, nil
	}
	return []string{"-overlay", name}, err
}

func (r *replay) compare(seed string) error {
	first := ""
	for i := range r.times {
		trace, err := r.once(seed, i)
		if err != nil {
			return fmt.Errorf("seed %s, run %d: %w", seed, i+1, err)
		}
		fmt.Printf("%d: %s\n", i+1, trace)
		switch {
		case first == "":
			first = trace
		case trace != first:
			return fmt.Errorf("seed %s: run %d differs from the first", seed, i+1)
		}
	}
	return nil
}

var traceLine = regexp.MustCompile(`TRACE .*`)

// once runs a seed, and returns the line with the hash of what happened.
func (r *replay) once(seed string, i int) (string, error) {
	out := filepath.Join(r.out, fmt.Sprintf("run%d", i+1))
	if err := os.MkdirAll(out, 0o755); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.binary)
	// The environment and the length of paths must be the same on every machine, because the process
	// keeps copies of them, whose size affects the addresses of everything that it allocates later.
	cmd.Dir, cmd.Args = out, []string{"sim.test", "-test.run", "^TestSim$", "-test.v"}
	cmd.Env = append([]string{"TZ=UTC", "REPLKV_SIM_TRACE=1", "REPLKV_SIM_OUT=.", "REPLKV_SIM_KEEP=1", "REPLKV_SIM_SEED=" + seed,
		"REPLKV_SIM_LENGTH=" + r.length.String(), "REPLKV_SIM_PROFILE=" + r.profile, "REPLKV_SIM_SCHEDULE=" + r.schedule}, overlay.Env...)
	cmd.Env = append(cmd.Env, "REPLKV_SIM_STEPS="+r.steps)
	b, err := cmd.CombinedOutput()
	trace := string(traceLine.Find(b))
	if err == nil && trace == "" {
		err = errors.New("the run printed no TRACE line")
	}
	if err != nil {
		return trace, fmt.Errorf("%w\n%s", err, b)
	}
	return trace, nil
}

// timeout limits how long a run may take. It normally takes seconds, but it may hang forever,
// because goroutines cannot be preempted.
const timeout = 5 * time.Minute
