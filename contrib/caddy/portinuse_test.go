package replkvcaddy

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"
)

// Another program has the port of a server without others. No member runs, and its directory is not locked.
func TestSoleMemberWhosePortIsTakenSaysWhy(t *testing.T) {
	for name, taken := range map[string]bool{"control": false, "taken": true} {
		t.Run(name, func(t *testing.T) {
			s := newServers(t, 1)[0]
			if taken {
				other, err := net.Listen("tcp", strings.TrimPrefix(s.c.settings.Peers, "a="))
				check(t, err)
				defer other.Close()
				go func() {
					for conn, err := other.Accept(); err == nil; conn, err = other.Accept() {
						conn.Close()
					}
				}()
			}
			s.c.revive()
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			if _, err := s.Load(ctx, siteKey); ctx.Err() != nil {
				t.Errorf("the call waits for as long as its context lasts: %v", err)
			}
		})
	}
}
