//go:build full

package upgrade

import (
	"fmt"
	"testing"
	"time"
)

// TestDowntime rolls a cluster up and back, with and without the last release's option to count
// downtime. It also stops all members, under each release.
func TestDowntime(t *testing.T) {
	const ttl = 15 * time.Second
	for _, oldFlags := range [][]string{nil, {"--wall-clock-ttl"}} {
		t.Run(fmt.Sprint("flags ", oldFlags), func(t *testing.T) {
			op := newOperator(t)
			op.old.serveFlags = oldFlags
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

			outage("of the last release", op.next)
			op.until("valid", op.next, "get", "of the last release")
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
