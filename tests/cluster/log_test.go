package cluster_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// lines collects the log output of the members.
type lines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

// take returns the lines that contain all of the given words, and then clears the buffer.
func (l *lines) take(words ...string) (out []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		has := true
		for _, w := range words {
			has = has && strings.Contains(line, w)
		}
		if has {
			out = append(out, line)
		}
	}
	l.buf.Reset()
	return out
}

func logged(t *testing.T, members int) (*Cluster, *lines) {
	l := new(lines)
	log := slog.New(slog.NewTextHandler(l, nil))
	return NewCluster(t, members, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Logger = log })), l
}

// TestLostQuorumIsLogged checks that while there is no leader, every running member logs errors
// that name the missing members and say how many are needed.
func TestLostQuorumIsLogged(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c, l := logged(t, 3)
		c.WaitReady()
		c.Crash(1)
		c.Crash(2)
		l.take()
		time.Sleep(time.Minute)
		me, gone := c.DB(0).Status().ID, c.DB(0).Status().Members
		errors := l.take("level=ERROR", "cannot reach a quorum", "needed=2", "member="+me, gone[1].ID+" at ", gone[2].ID+" at ")
		if len(errors) < 4 || len(errors) > 7 {
			t.Errorf("%d errors in a minute: %s", len(errors), errors)
		}
		c.Restart(1)
		c.Restart(2)
		c.WaitReady()
		time.Sleep(5 * time.Second)
		if again := l.take("the cluster has a leader again"); len(again) != 1 {
			t.Errorf("after the outage: %s", again)
		}
	})
}

// TestJoiningMemberReportsNoOutage checks that a member that is still waiting to be admitted does
// not report a lost quorum.
func TestJoiningMemberReportsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := logged(t, 1)
		c.WaitReady()
		c.Crash(0)
		l.take()
		c.Join()
		time.Sleep(time.Minute)
		if errors := l.take("level=ERROR"); len(errors) > 0 {
			t.Errorf("while it waits: %s", errors)
		}
		c.Restart(0)
	})
}

// TestPlannedRestartLogsNoErrors checks that when members are shut down and reopened one at a time,
// the logs show the restarts but no errors.
func TestPlannedRestartLogsNoErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := logged(t, 3)
		c.WaitReady()
		for i := range 3 {
			l.take()
			c.Stop(i)
			time.Sleep(5 * time.Second)
			c.Restart(i)
			c.WaitReady()
			all := l.take()
			text := strings.Join(all, "")
			id := "member=" + c.DB(i).Status().ID
			for _, want := range []string{"store closed", "store opened"} {
				if !strings.Contains(text, fmt.Sprintf("msg=%q %s version=", want, id)) || !strings.Contains(text, "revision=") || !strings.Contains(text, "cluster=") {
					t.Errorf("no line %q from %s in\n%s", want, id, text)
				}
			}
			for _, line := range all {
				if strings.Contains(line, "level=ERROR") || !strings.Contains(line, "member=") {
					t.Errorf("while %s was restarted: %s", id, line)
				}
			}
		}
	})
}
