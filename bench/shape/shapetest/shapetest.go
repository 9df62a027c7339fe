// Package shapetest checks a system's implementation of the interfaces in package shape.
package shapetest

import (
	"flag"
	"strings"
	"testing"

	"github.com/replkv/replkv/bench/shape"
)

// Run runs each shape at a tiny size. The shapes check the results of their operations.
func Run(t *testing.T, open shape.Open) {
	if testing.Short() {
		t.Skip("starts clusters")
	}
	for args, last := range map[string]string{
		"basic -members 3 -rtt 2ms -on follower": "set on=follower",
		"counter -members 3 -on all":             "update on=all",
		"grow":                                   "keys=110",
		"basic -ops get -intervals 2":            "part=2",
		"ycsb":                                   "F on=leader",
		"queue":                                  "lock passed=100",
		"beside":                                 "scan_every=5ms",
		"catchup":                                "callers=4",
		"watches":                                "churn",
		"space":                                  "after=50ms",
	} {
		name, flags, _ := strings.Cut(args, " ")
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := shape.Run(t.Context(), "test", open, flag.NewFlagSet(name, flag.ContinueOnError),
				strings.Fields(name+" -members 1 -keys 100 -callers 4 -duration 50ms "+flags), &out)
			if err != nil || !strings.Contains(out.String(), last) {
				t.Errorf("%v; want a line with %q:\n%s", err, last, &out)
			}
		})
	}
}
