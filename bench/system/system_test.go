package system

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/bench/load"
)

func TestLinear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, behind := range []bool{false, true} {
			f := newFake()
			f.behind = behind
			var got LinearCheck
			err := linear(f, 100*time.Millisecond, func(v any) error {
				got = v.(LinearCheck)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if (got.Stale > 0) != behind || (got.Example != "") != behind {
				t.Errorf("stale followers: %v, but found %d stale reads, such as %q", behind, got.Stale, got.Example)
			}
			if got.Writes == 0 || len(got.Reads) != 3 || got.Reads[0] == 0 || got.Reads[1] == 0 || got.Reads[2] == 0 {
				t.Errorf("%+v", got)
			}
		}
	})
}

func TestSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var got SyncCheck
		if err := syncs(f, func(v any) error { got = v.(SyncCheck); return nil }); err != nil {
			t.Fatal(err)
		}
		if got != (SyncCheck{Sets: SyncedSets, Majority: 2}) || f.sets != SyncedSets {
			t.Errorf("%+v, %d sets", got, f.sets)
		}
	})
}

func TestMeasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var got []Result
		o := Options{Name: "fake", Warmup: 20 * time.Millisecond, Duration: 100 * time.Millisecond, Value: 64, Keys: 1000}
		workloads, err := FindWorkloads(strings.Split(QuickWorkloads(), ","))
		if err != nil {
			t.Fatal(err)
		}
		if err := measure(o, f, t.TempDir(), workloads, func(v any) error { got = append(got, v.(Result)); return nil }); err != nil {
			t.Fatal(err)
		}
		remote := 0
		for _, w := range workloads {
			if w.Remote {
				remote++
			}
		}
		if len(got) != len(workloads)-remote {
			t.Errorf("%d results for %d workloads, of which %d use TCP", len(got), len(workloads), remote)
		}
		for _, r := range got {
			if r.Ops == 0 || r.Errors != 0 || r.System != "fake" || r.Value != 64 {
				t.Errorf("%+v", r)
			}
		}
		f.readers = 1
		for _, w := range Workloads {
			if w.Does == spread && w.possible(f) {
				t.Error("reads were sent to only one member")
			}
		}
	})
}

// TestSteady checks that if the system slows to half its speed, both the lines for the intervals
// and the final result show it.
func TestSteady(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "data"), make([]byte, 1e6), 0o644); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		var out strings.Builder
		m, extra := steady(load.Spec{Callers: 10, Duration: 16 * time.Second, Op: func(context.Context, *load.Caller) error {
			if time.Since(begin) < 10*time.Second {
				time.Sleep(10 * time.Millisecond)
			} else {
				time.Sleep(20 * time.Millisecond)
			}
			return nil
		}}, dir, &out)
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 19 || !strings.HasPrefix(lines[17], "last/first     0.") || lines[18] != "longest pause: 20 ms" {
			t.Error(out.String())
		}
		if math.Abs(m.OpsPerSecond-500) > 20 || math.Abs(extra["first_ops_per_s"]-1000) > 20 || math.Round(extra["disk_mb"]) != 1 {
			t.Errorf("%+v, %v", m, extra)
		}
	})
}

// TestTurns checks that the ratio compares a slow system with a new one that is twice as fast.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lasting := func(d time.Duration) load.Spec {
			return load.Spec{Callers: 10, Duration: time.Second, Op: func(context.Context, *load.Caller) error { time.Sleep(d); return nil }}
		}
		no := errors.New("no")
		renew := func(binary string, lasts time.Duration) (load.Measure, error) {
			if binary == "" {
				return load.Measure{}, no
			}
			spec := lasting(10 * time.Millisecond)
			spec.Duration = lasts
			return load.Run(spec), nil
		}
		var out strings.Builder
		medians, err := turns(4, lasting(20*time.Millisecond), []string{"dir/a", "b"}, renew, &out)
		if err != nil || len(medians) != 2 || math.Abs(medians["aged_to_new_a"]-0.5) > 0.02 || strings.Count(out.String(), "\n") != 6 {
			t.Errorf("%v, %v\n%s", medians, err, &out)
		}
		if _, err := turns(1, lasting(1), []string{""}, renew, &out); !errors.Is(err, no) {
			t.Error(err)
		}
	})
}

func TestFindWorkloads(t *testing.T) {
	got, err := FindWorkloads([]string{"get64", "set1"})
	if err != nil || len(got) != 2 || got[0].Name != "set1" || got[1].Name != "get64" {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := FindWorkloads([]string{"set1", "none"}); err == nil {
		t.Error("an unknown workload was accepted")
	}
}

func TestCheckValue(t *testing.T) {
	no := errors.New("no")
	check := checkValue(load.NewData(1, 64))
	if check(make([]byte, 64), nil) != nil || check(nil, nil) == nil || check(make([]byte, 63), nil) == nil || !errors.Is(check(nil, no), no) {
		t.Error("a missing or truncated value was accepted, or a complete one was refused")
	}
}
