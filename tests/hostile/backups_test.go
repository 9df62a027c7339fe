//go:build full && linux

package hostile

import (
	"strings"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A client requests backups and never reads them, while a follower needs the whole state.
func TestUnreadBackups(t *testing.T) {
	c := start(t, shortLogEnv+"=yes")
	c.Members[2].Kill()
	c.fill(400, 100_000)
	ask := func() {
		for i := range 8 {
			b, err := replkvv1.NewClusterClient(c.dial(i%2)).Backup(t.Context(), &replkvv1.BackupRequest{})
			if err != nil {
				t.Fatal(err)
			}
			b.Recv()     // the backup has started or was refused
			c.fill(1, 1) // so that the next backup is of a different state
		}
	}
	ask()
	c.run(2)
	c.healthy()
	if logs := c.Members[0].Log.String() + c.Members[1].Log.String(); !strings.Contains(logs, "sending snapshot") {
		t.Fatal("the follower did not need the state, so this proves nothing")
	}
	c.survives(bounds{memory: 200, files: 200, usual: time.Second}, ask)
}

// A backup first makes the member flush its memtables to disk, even if the client has already gone
// away.
func TestAbandonedBackups(t *testing.T) {
	c := start(t)
	c.fill(10, 100_000)
	c.survives(bounds{memory: 200, files: 50, usual: time.Second}, func() {
		admin := replkvv1.NewClusterClient(c.dial(0))
		together(16, func(int) {
			for range 20 {
				if s, err := admin.Backup(t.Context(), &replkvv1.BackupRequest{}); err == nil {
					s.Recv()
				}
			}
		})
	})
}
