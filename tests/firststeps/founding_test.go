package firststeps

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// found starts three members on a slow network. It returns as soon as one leads, which is before the format has been raised.
func (s *site) found() (leader, follower *replkv.DB) {
	var dbs []*replkv.DB
	ids := []string{"a", "b", "c"}
	for _, from := range ids {
		for _, to := range ids {
			s.net.Delay(from, to, 20*time.Millisecond)
		}
	}
	for _, id := range ids {
		dbs = append(dbs, s.open(s.listed(id, id, three)))
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for i, db := range dbs {
			if db.Status().Role == "leader" {
				return db, dbs[(i+1)%len(dbs)]
			}
		}
	}
	s.Fatal("timed out waiting for a leader")
	return nil, nil
}

func TestNewClusterMayLoseAMemberOnceItIsReady(t *testing.T) {
	for name, ready := range map[string]func(context.Context, *replkv.DB) bool{
		"Ready": func(ctx context.Context, db *replkv.DB) bool { return db.Ready(ctx) == nil },
		"readyz": func(ctx context.Context, db *replkv.DB) bool {
			w := httptest.NewRecorder()
			db.HealthHandler().ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/readyz", nil))
			return w.Code == http.StatusOK
		},
	} {
		run(t, name, func(s *site) {
			leader, follower := s.found()
			s.net.Delay(leader.Status().ID, follower.Status().ID, 200*time.Millisecond) // a read does not need this follower
			s.await("a ready leader", func() bool { return ready(s.Context(), leader) })
			s.must(follower.Close())
			s.must(errOf(s.client(time.Hour).Set(s.Context(), "a credential needs the newest format", nil)))
		})
	}
}

func TestReadyGivesUpOnAFounderThatIsLost(t *testing.T) {
	run(t, "before the format is raised", func(s *site) {
		leader, follower := s.found()
		s.must(follower.Close())
		for _, limit := range []time.Duration{10 * time.Second, 500 * time.Millisecond} { // only the first call waits
			ctx, cancel := context.WithTimeout(s.Context(), limit)
			s.must(leader.Ready(ctx))
			cancel()
		}
		if format := leader.Status().Format; format != 1 {
			s.Fatalf("the cluster has format %d, so the founder was lost too late", format)
		}
	})
}
