// Command soak runs new seeds of the simulation for a while. Each seed runs in its own process,
// which limits its memory and keeps a hang from blocking other seeds:
//
//	go -C tests/sim run ./cmd/soak -for 2h -procs 2
//
// The output of failing seeds is saved to a directory. The exit status is 1 if any seed failed, or
// if an event that should happen occasionally never did.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/tests/sim"
)

var (
	length  = flag.Duration("for", 10*time.Minute, "how long to run")
	most    = flag.Int64("seeds", 0, "stop after this many seeds, or at the end of -for if that comes first (default: no limit)")
	procs   = flag.Int("procs", 2, "number of seeds to run at the same time")
	out     = flag.String("out", "", "directory for the output of failing seeds (default: a new temporary directory)")
	each    = flag.Duration("length", sim.DefaultLength, "virtual length of each run")
	profile = flag.String("profile", "", "profile of faults (default: the seed chooses)")
	limit   = flag.Int("mem", 1500, "soft memory limit for a seed in MiB")
	patient = flag.Duration("timeout", 5*time.Minute, "time limit for a seed")
	overlay = flag.String("overlay", "", "overlay file for the build")
)

func main() {
	flag.Parse()
	ok, err := run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// soak is the state shared by all goroutines.
type soak struct {
	dir, binary string
	began       time.Time

	mu     sync.Mutex // protects the fields below
	sum    sim.Coverage
	seeds  int
	failed []job
	// spent is the time that all finished seeds have taken, and spentOnLives that of sim.ProfileLifecycle.
	spent, spentOnLives time.Duration
}

// job is a seed with its profile.
type job struct {
	seed    uint64
	profile string
}

func run() (ok bool, err error) {
	s := &soak{dir: *out, began: time.Now(), sum: sim.Coverage{}}
	if s.dir == "" {
		s.dir, err = os.MkdirTemp("", "replkv-soak-")
	} else {
		err = os.MkdirAll(s.dir, 0o755)
	}
	if err != nil {
		return false, err
	}
	if s.dir, err = filepath.Abs(s.dir); err != nil {
		return false, err
	}
	s.binary = filepath.Join(s.dir, "sim.test")
	build := exec.Command("go", "test", "-c", "-overlay="+*overlay, "-o", s.binary, "github.com/replkv/replkv/tests/sim")
	build.Stdout, build.Stderr = os.Stdout, os.Stderr
	if err := build.Run(); err != nil {
		return false, fmt.Errorf("build: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *length)
	defer cancel()
	fmt.Printf("output of failing seeds: %s\n", s.dir)
	var wg, teller sync.WaitGroup
	var begun atomic.Int64
	for range *procs {
		wg.Go(func() {
			for ctx.Err() == nil && (*most <= 0 || begun.Add(1) <= *most) {
				s.seed(rand.Uint64N(1 << 48))
			}
		})
	}
	teller.Go(func() { s.tell(ctx) })
	wg.Wait()
	cancel()
	teller.Wait()
	return s.end(), nil
}

// seed runs one seed to the end, even if the soak's time is up before then.
func (s *soak) seed(seed uint64) {
	chosen, began := s.profileOf(seed), time.Now()
	counts := filepath.Join(s.dir, fmt.Sprintf("%d.json", seed))
	defer os.Remove(counts)
	cmd := exec.Command(s.binary, "-test.run=^TestSim$", "-test.v", fmt.Sprintf("-test.timeout=%v", *patient))
	cmd.Env = append(os.Environ(), fmt.Sprintf("REPLKV_SIM_SEED=%d", seed), fmt.Sprintf("REPLKV_SIM_LENGTH=%v", *each),
		"REPLKV_SIM_PROFILE="+chosen, "REPLKV_SIM_OUT="+s.dir, "REPLKV_SIM_COVERAGE="+counts,
		fmt.Sprintf("GOMEMLIMIT=%dMiB", *limit), "GOMAXPROCS=1", "GOGC=400")
	var printed bytes.Buffer
	cmd.Stdout, cmd.Stderr = &printed, &printed
	err := cmd.Run()
	coverage := sim.Coverage{}
	if b, readErr := os.ReadFile(counts); readErr == nil {
		err = errors.Join(err, json.Unmarshal(b, &coverage))
	} else if err == nil {
		err = readErr
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds++
	s.sum.Add(coverage)
	s.spent += time.Since(began)
	if chosen == sim.ProfileLifecycle {
		s.spentOnLives += time.Since(began)
	}
	if err == nil {
		return
	}
	s.failed = append(s.failed, job{seed, chosen})
	name := filepath.Join(s.dir, fmt.Sprintf("%d.log", seed))
	fmt.Printf("seed %d FAILED (%v): %s\n%s", seed, err, name, firstLines(printed.String()))
	if err := os.WriteFile(name, printed.Bytes(), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
	}
}

// profileOf returns the profile for the next seed. Whole lives get a quarter of the time.
func (s *soak) profileOf(seed uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if *profile == "" && s.spentOnLives < s.spent/4 {
		return sim.ProfileLifecycle
	}
	return cmp.Or(*profile, sim.ProfileInSoak(seed))
}

// firstLines returns the first lines that report failures.
func firstLines(s string) string {
	var b strings.Builder
	n := 0
	for line := range strings.Lines(s) {
		if n < 10 && (strings.Contains(line, "FAILED") || strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:")) {
			b.WriteString("    " + strings.TrimSpace(line) + "\n")
			n++
		}
	}
	return b.String()
}

// tell prints the totals periodically.
func (s *soak) tell(ctx context.Context) {
	tick := time.NewTicker(max(10*time.Second, *length/100))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			fmt.Println(s.line())
		case <-ctx.Done():
			return
		}
	}
}

func (s *soak) line() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.sum
	return fmt.Sprintf("%v: %d seeds, %d failed: %.2f cluster-hours; histories %d (%d operations, %d of unknown outcome), elections %d, crashes %d, snapshots %d taken and %d installed",
		time.Since(s.began).Round(time.Second), s.seeds, len(s.failed), float64(c["cluster seconds"])/3600, c["histories"], c["operations"],
		c["operations of unknown outcome"], c["elections"], c["crash"]+c["crash all"]+c["crash at an operation"], c["snapshots taken"], c["snapshots installed"])
}

func (s *soak) end() (ok bool) {
	fmt.Println(s.line())
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Println(s.sum)
	ok = len(s.failed) == 0
	fmt.Printf("whole lives took %v of %v\n%s", s.spentOnLives.Round(time.Second), s.spent.Round(time.Second), s.sum.Persons())
	for _, j := range s.failed {
		fmt.Printf("failed: seed %d; again: REPLKV_SIM_SEED=%d REPLKV_SIM_LENGTH=%v REPLKV_SIM_PROFILE=%q go -C tests/sim test -run '^TestSim$' .\n", j.seed, j.seed, *each, j.profile)
	}
	if missing := s.sum.Missing(s.seeds); *profile == "" && len(missing) > 0 {
		fmt.Printf("these events never happened in %d seeds: %s\n", s.seeds, strings.Join(missing, ", "))
		ok = false
	}
	if ok {
		_ = os.Remove(s.binary)
	}
	return ok
}
