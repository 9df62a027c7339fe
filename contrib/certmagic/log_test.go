package replkvcertmagic_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func TestLongWaitsAreLogged(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		log, s := new(lines), c.at[0]
		s.Logger = slog.New(slog.NewTextHandler(log, nil))
		waitMany := func(call func(context.Context) error) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			var wg sync.WaitGroup
			for range 20 {
				wg.Go(func() { call(ctx) })
			}
			wg.Wait()
		}
		check(t, c.at[1].Lock(t.Context(), "job"))
		waitMany(func(ctx context.Context) error { return s.Lock(ctx, "job") })
		check(t, c.at[1].Unlock(t.Context(), "job"))
		c.Partition()
		waitMany(func(ctx context.Context) error { return s.Store(ctx, "file", nil) })
		s.Exists(t.Context(), "certificates/ca/site/site.crt")
		for _, want := range []string{`the holder of a lock" call=lock name=job`, `quorum" call=store name=file for=3s error=`, "copy or memory"} {
			if n := log.count(want); n != 1 {
				t.Errorf("the log has %q %d times:\n%s", want, n, log.text.String())
			}
		}
	})
}
