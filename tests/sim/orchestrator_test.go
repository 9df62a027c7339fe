package sim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/tests/sim/kube"
)

// TestNewVolumesAfterZero checks the limit in kubernetes.yaml, and that the judge notices a second
// history. The pods with data get no address, so the name stands only for the new ones.
func TestNewVolumesAfterZero(t *testing.T) {
	if sweep.Race {
		t.Skip("see TestSim")
	}
	for added, bootstraps := range map[int]bool{podVoters - 1: false, podVoters: true} {
		cfg := Config{Profile: ProfileOrchestrator}
		p, err := newPlan(cfg)
		if err != nil {
			t.Fatal(err)
		}
		r := newRun(cfg, p)
		synctest.Test(t, func(t *testing.T) {
			r.log = &timeline{began: time.Now()}
			o := newOrchestrator(r)
			o.set, o.onSignal = kube.StatefulSet, exits
			if err := o.withApplication(func() error {
				o.wait(o.set.Readiness.Period) // so that a probe has seen the first lineage
				o.scale(0)
				o.wait(time.Second)
				o.scale(podVoters + added)
				o.act()
				for _, p := range o.pods[:podVoters] {
					p.due = time.Now().Add(time.Hour)
				}
				o.wait(time.Minute)
				return nil
			}); err != nil {
				t.Error(err)
			}
		})
		if got := strings.Join(r.failures, "\n"); r.failed() != bootstraps || bootstraps && !strings.Contains(got, "two histories are served") {
			t.Errorf("with %d new volumes, the judge reports %q", added, got)
		}
	}
}
