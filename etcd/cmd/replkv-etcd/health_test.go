package main

import (
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/replkvtest"
)

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.QuotaBytes, cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 1<<20, 128<<10, 64<<10
		}))
		member := (c.Leader() + 1) % 3
		mux := http.NewServeMux()
		handleHealth(mux, c.DB(member), func() error { return nil })
		expect := func(want int, paths ...string) {
			t.Helper()
			for _, path := range paths {
				w, start := httptest.NewRecorder(), time.Now()
				mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				if d := time.Since(start); w.Code != want || d > time.Second {
					t.Errorf("%s: status %d after %v, %s", path, w.Code, d, w.Body)
				}
			}
		}
		local := []string{"/livez", "/livez/serializable_read", "/health?serializable=true", "/readyz?exclude=linearizable_read"}
		quorum := []string{"/readyz", "/readyz/linearizable_read", "/health"}
		expect(200, local...)
		expect(200, quorum...)
		c.Partition([]int{member})
		for c.DB(member).Status().LeaderID != "" {
			time.Sleep(100 * time.Millisecond)
		}
		expect(200, local...)
		expect(503, quorum...)
		c.Heal()
		c.WaitReady()
		value := make([]byte, 20_000)
		for err := error(nil); err == nil; {
			rand.Read(value) // cannot be compressed
			_, err = c.DB(member).Set(t.Context(), rand.Text(), value)
			time.Sleep(100 * time.Millisecond) // the store measures its size from time to time
		}
		expect(503, "/health", "/health?serializable=true")
		expect(200, "/health?exclude=NOSPACE", "/readyz")
	})
}

// TestCorruptionFailsProbes lets two members differ while the third is down, so that neither is repaired.
func TestCorruptionFailsProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		leader := c.Leader()
		wrong, away := (leader+1)%3, (leader+2)%3
		mux := http.NewServeMux()
		handleHealth(mux, c.DB(wrong), func() error { return nil })
		answers := func(want int) bool {
			return !slices.ContainsFunc([]string{"/readyz/data_corruption", "/readyz", "/health"}, func(path string) bool {
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				return w.Code != want
			})
		}
		_, err := c.DB(wrong).Set(t.Context(), "k", []byte("right"))
		c.Stop(away)
		if err = errors.Join(err, c.DB(wrong).Ready(t.Context()), hook.Inspect(c.DB(wrong)).Plant("k", "wrong")); err != nil {
			t.Fatal(err)
		}
		if err := c.DB(wrong).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) || !answers(503) {
			t.Errorf("a probe passes after the scrub has returned %v", err)
		}
		if err := hook.Inspect(c.DB(wrong)).Plant("k", "right"); err != nil {
			t.Fatal(err)
		}
		c.Restart(away)
		for end := time.Now().Add(time.Minute); !answers(200); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("a probe still fails: %v", c.DB(wrong).Status().Health)
			}
		}
	})
}
