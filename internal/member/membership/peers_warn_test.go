package membership

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFlappingPeerIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		peers := peerTable{log: slog.New(slog.NewTextHandler(&log, nil))}
		for range 15 {
			peers.note("a", errors.New("refused"))
			peers.note("a", nil)
			time.Sleep(time.Second)
		}
		if strings.Count(log.String(), "peer unreachable") != 2 || strings.Count(log.String(), "reachable again") != 2 {
			t.Errorf("logged:\n%s", &log)
		}
	})
}
