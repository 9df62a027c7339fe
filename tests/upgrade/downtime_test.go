//go:build full

package upgrade

import (
	"testing"
	"time"
)

// TestDowntime rolls a cluster up and back, from the last release, and from v0.10.0 with and without
// its option to count downtime. It also stops all members, under each release.
func TestDowntime(t *testing.T) {
	const ttl = 15 * time.Second
	for _, old := range []struct {
		name        string
		commit      string
		flags       []string
		firstCounts bool // whether the first start after that release counts the downtime
	}{
		{name: "last release", commit: lastRelease, firstCounts: true},
		{name: "v0.10.0", commit: release010},
		{name: "v0.10.0 with its option", commit: release010, flags: []string{"--wall-clock-ttl"}},
	} {
		t.Run(old.name, func(t *testing.T) {
			op := newOperatorFrom(t, old.commit)
			op.old.serveFlags = old.flags
			op.startMembers()
			// outage sets a key, and stops all members for longer than its TTL.
			outage := func(key string, next release) {
				op.until("", op.old, "set", key, "valid", "--ttl", ttl.String())
				for _, m := range op.members {
					m.stop()
				}
				time.Sleep(ttl)
				for _, m := range op.members {
					m.launch(next)
				}
				for _, m := range op.members {
					m.awaitReady()
				}
			}
			login := op.setExpiring("login")
			roll := func(r release) {
				for _, m := range op.members {
					op.restart(m, r)
					login.check()
				}
			}

			outage("of the old release", op.next)
			if old.firstCounts {
				op.refused("not found", op.next, "get", "of the old release")
			} else {
				op.until("valid", op.next, "get", "of the old release")
			}
			outage("of this release", op.next)
			op.refused("not found", op.next, "get", "of this release")
			roll(op.old)
			roll(op.next)
			outage("after the rollout", op.next)
			op.refused("not found", op.next, "get", "after the rollout")
			login.check()
		})
	}
}
