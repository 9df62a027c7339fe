package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/replkv/replkv/bench/system"
)

var (
	errNoTracer    = errors.New("strace is needed to check that the systems sync their writes to disk; install it (apt install strace), or skip the check with -verify=false, which makes the results invalid")
	errNotVerified = errors.New("not verified")
)

const verifyLimit = 3 * time.Minute

// verify runs both checks for a system and returns a summary.
func verify(ctx context.Context, b binaries, name string, o childOptions) (string, error) {
	synced, err := verifySyncs(ctx, b, name, o)
	if err != nil {
		return synced, err
	}
	linear, err := verifyLinear(ctx, b, name, o)
	return synced + "; " + linear, err
}

// verifySyncs traces individual Sets. Before each one returns, a majority of the members must have
// synced a file.
func verifySyncs(ctx context.Context, b binaries, name string, o childOptions) (outcome string, err error) {
	tracer, err := exec.LookPath("strace")
	if err != nil {
		return "", errNoTracer
	}
	err = inDir(o.dir, func(dir string) error {
		o.dir = dir
		file := filepath.Join(dir, "trace")
		args := []string{"-f", "--seccomp-bpf", "-y", "-e", "trace=fsync,fdatasync,access,faccessat,faccessat2", "-o", file,
			b.path(name), "-verify", "sync"}
		checks, err := runChild[system.SyncCheck](ctx, verifyLimit, tracer, append(args, o.args()...)...)
		if err != nil {
			return err
		}
		trace, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if len(checks) != 1 {
			return fmt.Errorf("the check printed %d results, want 1", len(checks))
		}
		outcome, err = judgeSyncs(checks[0], readTrace(bytes.Lines(trace)), waivers[name])
		return err
	})
	return outcome, err
}

func judgeSyncs(c system.SyncCheck, sets []syncedSet, w waiver) (string, error) {
	if len(sets) != c.Sets {
		return "", fmt.Errorf("the trace shows %d sets, want %d", len(sets), c.Sets)
	}
	syncs, short := 0, 0
	for _, s := range sets {
		syncs += s.syncs
		if s.syncs < c.Majority || len(s.members) < c.Majority {
			short++
		}
	}
	outcome := fmt.Sprintf("%d sets, one at a time, with %.1f syncs each", c.Sets, float64(syncs)/float64(c.Sets))
	early := fmt.Sprintf("%d of %d sets were acknowledged before %d members had synced", short, c.Sets, c.Majority)
	switch {
	case w.syncs:
		return outcome + "; it promises no sync, and " + early, nil
	case short > 0:
		return outcome, errors.New(early)
	}
	return fmt.Sprintf("%s, on at least %d member(s)", outcome, c.Majority), nil
}

func verifyLinear(ctx context.Context, b binaries, name string, o childOptions) (string, error) {
	o.duration = 3 * time.Second
	var checks []system.LinearCheck
	err := inDir(o.dir, func(dir string) (err error) {
		o.dir = dir
		checks, err = runChild[system.LinearCheck](ctx, verifyLimit, b.path(name), append(o.args(), "-verify", "linear")...)
		return err
	})
	if err != nil {
		return "", err
	}
	if len(checks) != 1 {
		return "", fmt.Errorf("the check printed %d results, want 1", len(checks))
	}
	return judgeLinear(checks[0], waivers[name])
}

// enoughReads is how many reads on each member are needed for a valid check.
const enoughReads = 100

func judgeLinear(c system.LinearCheck, w waiver) (string, error) {
	outcome := fmt.Sprintf("%d counted writes, reads by member %v", c.Writes, c.Reads)
	if c.Stale > 0 && !w.linear {
		return outcome, fmt.Errorf("%d reads were stale: %s", c.Stale, c.Example)
	}
	for member, n := range c.Reads {
		if n < enoughReads {
			return outcome, fmt.Errorf("only %d reads were made on member %d, which is too few for a valid check", n, member)
		}
	}
	if c.Writes < enoughReads || len(c.Reads) == 0 {
		return outcome, errors.New("too few writes or reads for a valid check")
	}
	if w.linear {
		return fmt.Sprintf("%s; it promises no linearizable reads, and %d were stale", outcome, c.Stale), nil
	}
	return outcome + ", none stale", nil
}
