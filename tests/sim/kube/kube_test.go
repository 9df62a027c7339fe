package kube

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// parse reads pods such as "0a 1r": a revision, and available, ready, not ready, pending or
// terminating.
func parse(text string) (pods []Pod) {
	for i, word := range strings.Fields(text) {
		p := Pod{Number: i, Revision: int(word[0] - '0'), Pending: word[1] == 'p', Terminating: word[1] == 't'}
		if p.Ready = strings.Contains("art", word[1:]); p.Ready && word[1] != 'r' {
			p.ReadyFor = time.Minute
		}
		pods = append(pods, p)
	}
	return pods
}

func TestDeployment(t *testing.T) {
	for name, c := range map[string]struct {
		spec        Spec
		pods        string
		sizes, want []int
		create      int
		delete      []int
	}{
		"a rollout surges":                     {Spec{3, 1}, "0a 0a 0a", []int{3}, []int{3, 1}, 1, nil},
		"it waits for minReadySeconds":         {Spec{3, 1}, "0a 0a 0a 1r", []int{3, 1}, []int{3, 1}, 0, nil},
		"it then deletes an old pod":           {Spec{3, 1}, "0a 0a 0a 1a", []int{3, 1}, []int{2, 1}, 0, []int{0}},
		"it does not wait for that pod's end":  {Spec{3, 1}, "0t 0a 0a 1a", []int{2, 1}, []int{2, 2}, 1, nil},
		"an old pod that is not ready is next": {Spec{3, 1}, "0a 0n 0a 1a", []int{3, 1}, []int{2, 1}, 0, []int{1}},
		"a rollback deletes the broken pod":    {Spec{3, 0}, "0a 0a 0a 1n", []int{3, 1}, []int{3, 0}, 0, []int{3}},
		"an evicted pod is replaced at once":   {Spec{3, 0}, "0t 0a 0a", []int{3}, []int{3}, 1, nil},
		"scaling deletes the youngest at once": {Spec{1, 0}, "0a 0r 0n 0p", []int{4}, []int{1}, 0, []int{3, 2, 1}},
	} {
		sizes := Deployment.Resize(c.spec, c.sizes, parse(c.pods))
		if a := ReplicaSets(sizes, parse(c.pods)); !slices.Equal(sizes, c.want) || len(a.Create) != c.create || !slices.Equal(a.Delete, c.delete) {
			t.Errorf("%s: got the sizes %v and %+v", name, sizes, a)
		}
	}
}

func TestParallelSet(t *testing.T) {
	for name, c := range map[string]struct {
		spec       Spec
		pods, want string
	}{
		"all pods start at once":               {Spec{3, 0}, "", "[0 1 2] []"},
		"all pods stop at once":                {Spec{0, 0}, "0a 0t 0a", "[] [0 2]"},
		"an update begins at the last pod":     {Spec{3, 1}, "0a 0a 0a", "[] [2]"},
		"it ignores an earlier pod's failure":  {Spec{3, 1}, "0n 0a 0a", "[] [2]"},
		"it waits for the old pod's end":       {Spec{3, 1}, "0a 0a 0t", "[] []"},
		"it waits for the new pod's readiness": {Spec{3, 1}, "0a 0a 1n", "[] []"},
		"it waits no longer":                   {Spec{3, 1}, "0a 0a 1r", "[] [1]"},
	} {
		a, created := ParallelSet(c.spec, parse(c.pods)), []int{}
		for _, p := range a.Create {
			created = append(created, p.Number)
		}
		if got := fmt.Sprint(created, a.Delete); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestMayEvict(t *testing.T) {
	for pods, want := range map[string]bool{"0a 0a 0a": true, "0a 0a 0r": true, "0a 0a 0n": false, "0a 0a 0t": false,
		"0a 0a 0t 0r": true, "0n 0a 0a": true, "0n 0n 0a": false, "0p 0n 0n": true} {
		if all := parse(pods); Deployment.MayEvict(Spec{Replicas: 3}, all, all[0]) != want {
			t.Errorf("the first of %s: want %v", pods, want)
		}
	}
}

func TestKubelet(t *testing.T) {
	const results, want = "+-++--+---+", "---++++++--"
	probe, r := Probe{Successes: 2, Failures: 3}, Readiness{}
	for i := range results {
		if r = probe.After(r, results[i] == '+'); r.Ready != (want[i] == '+') {
			t.Errorf("readiness after the probe results %s = %+v, want Ready = %v", results[:i+1], r, want[i] == '+')
		}
	}
	if got := fmt.Sprint(Backoff(0), Backoff(1), Backoff(3), Backoff(99)); got != "0s 10s 40s 5m0s" {
		t.Errorf("got the backoffs %s", got)
	}
}
