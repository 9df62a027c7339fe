package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestMain keeps the simulated names from reaching a real name server.
func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{
		PreferGo: true,
		Dial: func(context.Context, string, string) (net.Conn, error) {
			panic("the simulation has asked a real name server")
		},
	}
	m.Run()
}

// TestSim runs some fixed seeds and a random one. These environment variables change what it does:
//   - REPLKV_SIM_SEED=n runs only seed n. REPLKV_SIM_SEEDS=a-b runs seeds a to b.
//   - REPLKV_SIM_LENGTH=1m sets the virtual time per run.
//   - REPLKV_SIM_PROFILE selects a profile of faults.
//   - REPLKV_SIM_STEPS=0,2,5 takes only these steps of the profile lifecycle.
//   - REPLKV_SIM_OUT is a directory for reports. If REPLKV_SIM_KEEP is set, seeds that pass are
//     reported, too.
//   - REPLKV_SIM_COVERAGE is a file for the event counts.
//   - REPLKV_SIM_TRACE prints a hash of what happened.
func TestSim(t *testing.T) {
	if sweep.Race {
		t.Skip("it moves members, which causes a harmless race in raft (docs/internals/dependencies.md)")
	}
	if !tracing() { // tracing turns garbage collection off, because the collector's workers would change the schedule
		defer debug.SetGCPercent(debug.SetGCPercent(400)) // runs are short, and there is enough memory
	}
	seeds := seedsToRun(t)
	cfg := Config{Profile: os.Getenv("REPLKV_SIM_PROFILE"), Out: os.Getenv("REPLKV_SIM_OUT"), Keep: os.Getenv("REPLKV_SIM_KEEP") != ""}
	if s := os.Getenv("REPLKV_SIM_LENGTH"); s != "" {
		var err error
		if cfg.Length, err = time.ParseDuration(s); err != nil {
			t.Fatal(err)
		}
	}
	steps, err := ParseSteps(os.Getenv("REPLKV_SIM_STEPS"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Steps = steps
	all := Coverage{}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			// This timer uses real time, because nothing inside the bubble would notice if virtual time
			// stopped.
			hangs := time.AfterFunc(timeout, func() {
				debug.SetTraceback("all")
				panic(fmt.Sprintf("seed %d hangs", seed))
			})
			defer hangs.Stop()
			cfg := cfg
			if cfg.Seed = seed; cfg.Profile == "" && len(seeds) >= ManySeeds {
				cfg.Profile = ProfileInSoak(seed)
			}
			all.Add(Run(t, cfg))
		})
	}
	t.Logf("%d seeds: %v", len(seeds), all)
	if cfg.Profile == ProfileLifecycle && len(seeds) > 1 {
		t.Log(all.Persons())
	}
	if missing := all.Missing(len(seeds)); cfg.Profile == "" && len(missing) > 0 {
		t.Errorf("these events never happened in %d seeds: %s", len(seeds), strings.Join(missing, ", "))
	}
	if name := os.Getenv("REPLKV_SIM_COVERAGE"); name != "" {
		b, err := json.Marshal(all)
		if err == nil {
			err = os.WriteFile(name, b, 0o644)
		}
		if err != nil {
			t.Error(err)
		}
	}
}

// timeout is the time limit for a seed, which normally takes a few seconds.
const timeout = 4 * time.Minute

func seedsToRun(t *testing.T) (seeds []uint64) {
	number := func(s string) uint64 {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if s := os.Getenv("REPLKV_SIM_SEED"); s != "" {
		return []uint64{number(s)}
	}
	if s := os.Getenv("REPLKV_SIM_SEEDS"); s != "" {
		from, to, _ := strings.Cut(s, "-")
		for n, last := number(from), number(to); n <= last; n++ {
			seeds = append(seeds, n)
		}
		return seeds
	}
	fixed := 20
	if testing.Short() {
		fixed = 5
	}
	for n := range fixed {
		seeds = append(seeds, uint64(n))
	}
	return append(seeds, rand.Uint64N(1<<32))
}
