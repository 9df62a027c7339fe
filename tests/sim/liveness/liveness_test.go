package liveness

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRules observes a member whose behavior depends on the seconds since the fault began.
func TestRules(t *testing.T) {
	const slow, lying = "did not resume", "reports that it is healthy"
	type when func(second int) bool
	from := func(first int) when { return func(s int) bool { return s >= first } }
	until := func(end int) when { return func(s int) bool { return s < end } }
	for _, c := range []struct {
		name            string
		well            bool
		writes, healthy when
		want            string
	}{
		{"writes resume in time", true, from(18), from(18), ""},
		{"writes resume late", true, from(22), from(22), slow},
		{"writes never resume", true, until(0), until(0), slow},
		{"single writes succeed", true, func(s int) bool { return s%2 == 0 }, until(0), slow},
		{"healthy just before writes resume", true, from(18), from(16), ""},
		{"healthy long before writes resume", true, from(18), from(0), lying},
		{"an outage is admitted in time", false, until(0), until(5), ""},
		{"an outage is admitted late", false, until(0), until(7), lying},
		{"an outage begins late", false, until(4), until(8), ""},
		{"healthy for a moment of an outage", false, until(0), func(s int) bool { return s == 9 }, lying},
		{"writes work without a healthy majority", false, from(0), from(0), ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			second := func() int { return int(time.Since(began) / time.Second) }
			r := Observe(t.Context(), Limits{Normal: 2 * time.Second, Resume: 20 * time.Second, Admit: 6 * time.Second}, []Member{{
				ID: "m", Well: c.well,
				Status: func(context.Context) Status { return Status{Healthy: c.healthy(second())} },
				Write: func(context.Context) error {
					if !c.writes(second()) {
						return errors.New("failed")
					}
					return nil
				},
			}})
			if got := strings.Join(r.Judge(), "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s: the violations are %q, want %q", c.name, got, c.want)
			}
		})
	}
}

// TestNewLeader checks that a new leader's first entry counts as a write, and its election does
// not.
func TestNewLeader(t *testing.T) {
	for applied, violations := range map[uint64]int{1: 1, 2: 0} {
		synctest.Test(t, func(t *testing.T) {
			elected := time.Now().Add(8 * time.Second)
			r := Observe(t.Context(), Limits{Normal: 2 * time.Second, Admit: 6 * time.Second}, []Member{{
				Write: func(context.Context) error { return errors.New("failed") },
				Status: func(context.Context) Status {
					if time.Now().Before(elected) {
						return Status{Term: 1, Applied: 1}
					}
					return Status{Healthy: true, Term: 2, Applied: applied}
				},
			}})
			if got := r.Judge(); len(got) != violations {
				t.Errorf("with applied index %d, the violations are %q", applied, got)
			}
		})
	}
}
