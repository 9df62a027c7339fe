package gate

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
)

func TestExpiring(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var log strings.Builder
		g := &Gate{expiring: expiring{log: slog.New(slog.NewTextHandler(&log, nil)), byName: map[string]lateUse{}}}
		old := &secret.Rights{Name: "app", Issued: time.Now(), Expires: time.Now().Add(100 * day)}
		renewed := &secret.Rights{Name: "app", Expires: time.Now().Add(400 * day)}
		for i, step := range []struct {
			after            time.Duration
			use              *secret.Rights
			listed, warnings int
		}{
			{89 * day, old, 0, 0}, {day, old, 1, 1}, {day / 2, old, 1, 1}, {day / 2, old, 1, 2},
			{interval, renewed, 1, 2}, {time.Minute, renewed, 0, 2}, {time.Minute, old, 1, 2}, {day, nil, 1, 2}, {day, nil, 0, 2},
		} {
			if time.Sleep(step.after); step.use != nil {
				g.expiring.use(step.use)
			}
			if len(g.Expiring()) != step.listed || strings.Count(log.String(), "credential=app") != step.warnings {
				t.Fatalf("step %d: %v, and the log has:\n%s", i, g.Expiring(), &log)
			}
		}
	})
}
