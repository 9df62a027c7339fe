package main

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/bench/system"
)

// TestWaivers gives each system a write without a sync, and a stale read. Only those that waive a
// guarantee pass its check, and the outcome still has the number.
func TestWaivers(t *testing.T) {
	stale := system.LinearCheck{Writes: 1000, Reads: []int64{1000}, Stale: 7}
	for _, name := range systems {
		outcome, err := judgeSyncs(system.SyncCheck{Sets: 1, Majority: 2}, []syncedSet{{}}, waivers[name])
		if passed := err == nil; passed != (name == "nats") || passed && !strings.Contains(outcome, "1 of 1 sets") {
			t.Errorf("%s without a sync: %q, %v", name, outcome, err)
		}
		outcome, err = judgeLinear(stale, waivers[name])
		if passed := err == nil; passed != strings.HasPrefix(name, "nats") || passed && !strings.Contains(outcome, "7 were stale") {
			t.Errorf("%s with stale reads: %q, %v", name, outcome, err)
		}
	}
}

func TestTablesNameWaivers(t *testing.T) {
	for workload, want := range map[string]int{"set1": 1, "get1": 2, "mixed64": 3} {
		var results []system.Result
		for _, name := range systems {
			results = append(results, system.Result{System: name, Workload: workload})
		}
		var out strings.Builder
		if printTables(&out, newTable(results, 1, nil)); strings.Count(out.String(), "does less") != want {
			t.Errorf("want %d notes:\n%s", want, &out)
		}
	}
}
