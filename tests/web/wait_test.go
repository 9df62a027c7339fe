package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestWaitOnFollowerThatIsCutOff(t *testing.T) {
	sweep.Heavy(t)
	withSite(t, 3, func(s *site) {
		s.Lead(1)
		poll := fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "old"))
		waiting := s.later(poll)
		s.Partition([]int{0}, []int{1, 2})
		for _, when := range []string{"before", "after"} {
			began := time.Now()
			if got := <-waiting; got.status != 503 || time.Since(began) >= 20*time.Second {
				s.Errorf("a list that has begun %s the cut has waited for %v: %+v", when, time.Since(began), got)
			}
			waiting = s.later(poll)
		}
		s.Heal()
		s.WaitReady()
		s.set("k", "new")
		if got := <-waiting; !strings.Contains(got.body, "new") {
			s.Errorf("after the cut: %+v", got)
		}
	})
}

func TestWaitOutlastsElections(t *testing.T) {
	sweep.Heavy(t)
	withSite(t, 3, func(s *site) {
		s.Lead(0)
		waiting := s.later(fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "old")))
		s.Lead(1)
		for range 2 { // together longer than one cut may last
			s.Partition([]int{0}, []int{1, 2})
			time.Sleep(9 * time.Second)
			s.Heal()
			s.WaitReady()
		}
		s.Stop(1)
		time.Sleep(15 * time.Second)
		s.set("k", "new")
		if got := <-waiting; !strings.Contains(got.body, "new") {
			s.Errorf("the list has returned %+v", got)
		}
	})
}

// opaque hides the other methods of a ResponseWriter, as many wrappers for compression or logging do.
type opaque struct{ http.ResponseWriter }

func TestWaitBehindMiddleware(t *testing.T) {
	sweep.Heavy(t)
	const limit = 6 * time.Second
	hiding := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(opaque{w}, r) })
	}
	limiting := func(limit time.Duration) func(http.Handler) http.Handler {
		return func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				ctx, cancel := context.WithTimeout(r.Context(), limit)
				defer cancel()
				next.ServeHTTP(w, r.WithContext(ctx))
			})
		}
	}
	for name, c := range map[string]struct {
		wrap         func(http.Handler) http.Handler
		writeTimeout time.Duration
		waits        time.Duration
	}{
		"a wrapper":                    {hiding, limit, limit / 2},
		"a wrapper and a long timeout": {hiding, time.Minute, 50 * time.Second},
		"a wrapper and no timeout":     {hiding, 0, 50 * time.Second},
		"a deadline":                   {limiting(limit), 0, limit / 2},
		"a late deadline":              {limiting(time.Hour), 0, 50 * time.Second},
		"TimeoutHandler":               {func(h http.Handler) http.Handler { return http.TimeoutHandler(h, limit, "") }, time.Minute, limit / 2},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(s *site) {
				app := newCaller(s.T, newPort(s.T), nil)
				srv := &http.Server{Handler: c.wrap(s.db.ClientHandler(replkv.AllowAll())), WriteTimeout: c.writeTimeout}
				go srv.Serve(app.port)
				defer srv.Close()
				s.Lead(1)
				behind := fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "older"))
				poll := fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "old"))
				began := time.Now()
				app.want(200, "old", poll, "")
				if took := time.Since(began).Round(time.Second); took != c.waits {
					s.Errorf("the list has waited for %v, want %v", took, c.waits)
				}
				s.Partition([]int{0}, []int{1, 2})
				for _, line := range []string{poll, behind} {
					began := time.Now()
					app.want(503, "OUTCOME_NOT_DONE", line, "")
					if took := time.Since(began); took >= min(2*c.waits, 20*time.Second) {
						s.Errorf("on a member that is cut off, %s has taken %v", line, took)
					}
				}
				s.Heal()
			})
		})
	}
}

// Only a change in the range ends a wait, also if the history already has several of them.
func TestWaitEndsOnlyWithChange(t *testing.T) {
	withSite(t, 1, func(s *site) {
		poll := fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "old"))
		s.set("other", "1")
		waiting := s.later(poll)
		s.set("other", "2")
		select {
		case got := <-waiting:
			s.Fatalf("the list has returned without a change: %+v", got)
		case <-time.After(10 * time.Second):
		}
		began := time.Now()
		s.set("k", "new")
		if got := <-waiting; !strings.Contains(got.body, "new") {
			s.Errorf("after a change: %+v", got)
		}
		s.set("k", "newest")
		s.set("other", "3")
		if got := <-s.later(poll); !strings.Contains(got.body, "newest") || time.Since(began) > time.Second {
			s.Errorf("%v after the first of several changes: %+v", time.Since(began), got)
		}
	})
}
