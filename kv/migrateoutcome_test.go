package kv_test

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

// TestMigrateEndsRetries stops at the last record. Only a call that has stored some batches may
// invite another.
func TestMigrateEndsRetries(t *testing.T) {
	for name, c := range map[string]struct {
		key, value    string
		first, second int
	}{
		"undecodable":  {"users/z", "{", 503, 500},
		"duplicate":    {"users/z", `{"Email":"1@"}`, 503, 409},
		"first record": {"users/!", "{", 500, 500},
		"progress":     {"progress", "a setting", 400, 400},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				ctx, table := t.Context(), users(s, byEmail)
				load(t, table, 70)
				before, err := s.Set(ctx, c.key, []byte(c.value))
				must(t, err)
				for _, want := range []int{c.first, c.second} {
					stop := table.Migrate(ctx, "progress", tagged)
					after, err := s.Revision(ctx)
					must(t, err)
					if kv.HTTPStatus(stop) != want || (kv.OutcomeOf(stop) == kv.OutcomeNotDone) != (after == before) {
						t.Errorf("status %d after %d commits, want %d: %v", kv.HTTPStatus(stop), after-before, want, stop)
					}
					before = after
				}
			})
		})
	}
}
