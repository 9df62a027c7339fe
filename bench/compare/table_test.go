package main

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/system"
)

// made returns the results of five rounds, the third of which is the median.
func made(workload, name string, ops float64) (out []system.Result) {
	for round, f := range []float64{0.5, 2, 1, 0.9, 1.1} {
		out = append(out, system.Result{System: name, Workload: workload, Round: round + 1,
			Measure: load.Measure{Ops: 10, Seconds: 1, OpsPerSecond: ops * f, P50Micros: 1000 / f, CPUSecondsPerKop: 0.02, PeakRSSMB: 400}})
	}
	return out
}

// atReference returns a run in which pebble achieves its reference result, and dragonboat and etcd
// achieve theirs multiplied by peers.
func atReference(workload string, peers float64) (out []system.Result) {
	out = made(workload, "pebble", 129_000)
	out = append(out, made(workload, "dragonboat", 51_100*peers)...)
	out = append(out, made(workload, "etcd", 13_000*peers)...)
	return append(out, made(workload, "replkv", 2*51_100)...)
}

func TestRow(t *testing.T) {
	r := medians(made("set512", "etcd", 100))
	if r.OpsPerSecond != 100 || r.P50Micros != 1000 || r.Ops != 50 || r.rounds != 5 || math.Abs(r.spread-1.5) > 1e-9 {
		t.Errorf("%+v", r)
	}
}

func TestTableCounts(t *testing.T) {
	passed := map[string]error{}
	tab := newTable(atReference("set512", 0.85), 5, passed)
	if checks, why := tab.judge("set512"); len(why) > 0 || len(checks) != 2 || math.Abs(checks[0].share-0.85) > 1e-9 {
		t.Errorf("%v, %v", checks, why)
	}
	for name, c := range map[string]struct {
		table *table
		why   string
	}{
		"a slow peer":     {newTable(atReference("set512", 0.75), 5, passed), "etcd is at 75%"},
		"few rounds":      {newTable(atReference("set512", 1), 3, passed), "3 rounds of 5"},
		"a failed round":  {newTable(atReference("set512", 1)[1:], 5, passed), "pebble failed in 1 of 5"},
		"no limit":        {newTable(atReference("set512", 1)[5:], 5, passed), "no result from Pebble"},
		"not trustworthy": {newTable(atReference("set512", 1), 5, map[string]error{"etcd": errors.New("stale")}), "etcd: stale"},
	} {
		if _, why := c.table.judge("set512"); !strings.Contains(strings.Join(why, "; "), c.why) {
			t.Errorf("%s: %v, want %q", name, why, c.why)
		}
	}
}

func TestPrint(t *testing.T) {
	var b bytes.Buffer
	printTables(&b, newTable(atReference("set512", 1), 5, nil))
	if s := b.String(); !strings.Contains(s, "the results are valid") || !strings.Contains(s, "2.00x") || !strings.Contains(s, "102200") {
		t.Error(s)
	}
	b.Reset()
	printBench(&b, made("set512", "etcd", 100))
	if s := b.String(); strings.Count(s, "BenchmarkSet512/system=etcd-") != 5 || !strings.Contains(s, " 100000000.0 ns/op ") {
		t.Error(s)
	}
}

func TestRotated(t *testing.T) {
	names := []string{"a", "b", "c"}
	if got := rotated(names, 4); !slices.Equal(got, []string{"b", "c", "a"}) || names[0] != "a" {
		t.Error(got)
	}
}

func TestParse(t *testing.T) {
	for _, args := range [][]string{{"-systems", "x"}, {"-workloads", "set2"}, {"-format", "xml"}, {"-rounds"}} {
		if _, err := parse(args); err == nil {
			t.Errorf("the arguments %q were accepted", args)
		}
	}
	o, err := parse([]string{"-systems", "etcd", "-workloads", "set1,get64"})
	if err != nil || len(o.systems) != 1 || len(o.workloads) != 2 || o.rounds != 5 || !o.verify {
		t.Errorf("%+v, %v", o, err)
	}
}
