package replkvcaddy

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A server without others reports why its member cannot start, also if the supervisor has tried
// first.
func TestSoleMemberThatCannotOpenSaysWhy(t *testing.T) {
	for name, supervised := range map[string]bool{"control": false, "after the supervisor": true} {
		t.Run(name, func(t *testing.T) {
			s := newServers(t, 1)[0]
			dir := s.c.settings.Dir
			check(t, os.MkdirAll(filepath.Dir(dir), 0o700))
			check(t, os.WriteFile(dir, nil, 0o600))
			if supervised {
				s.c.revive()
			}
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			if _, err := s.Load(ctx, siteKey); err == nil || ctx.Err() != nil {
				t.Errorf("the call waits for as long as its context lasts: %v", err)
			}
		})
	}
}
