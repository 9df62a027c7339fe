package recipes

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// TestExpiry checks the time-dependent recipes with a fake clock.
func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		id, err := Login(ctx, db, "ann")
		for range 3 {
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(25 * time.Minute)
			_, err = Visit(ctx, db, id)
		}
		time.Sleep(31 * time.Minute)
		if _, err := Visit(ctx, db, id); !errors.Is(err, ErrLoggedOut) {
			t.Errorf("a session that has expired: %v", err)
		}

		for i, want := range []bool{true, true, false, true} { // one every 25 s
			if ok, err := Allow(ctx, db, "ann", 2, time.Minute); ok != want || err != nil {
				t.Errorf("request %d: %v, %v", i, ok, err)
			}
			time.Sleep(25 * time.Second)
		}
	})
}

// TestLogoutDuringVisit deletes a session after a request has read it but before the request has
// renewed it.
func TestLogoutDuringVisit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 3), t.Context()
		leader := c.Leader()
		follower := (leader + 1) % 3
		id, err := Login(ctx, c.DB(leader), "ann")
		if err != nil {
			t.Fatal(err)
		}
		c.Delay(follower, leader, 100*time.Millisecond) // both of Visit's calls go to the leader
		visited := make(chan error)
		go func() {
			_, err := Visit(ctx, c.DB(follower), id)
			visited <- err
		}()
		time.Sleep(150 * time.Millisecond)
		if err := Logout(ctx, c.DB(leader), id); err != nil {
			t.Fatal(err)
		}
		if err := <-visited; !errors.Is(err, ErrLoggedOut) {
			t.Error(err)
		}
	})
}

// TestSettingsWithoutCluster starts a process while its member cannot reach the others. The process
// must see the settings that an earlier process saved, and later any that have changed.
func TestSettingsWithoutCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, file := replkvtest.NewCluster(t, 3), filepath.Join(t.TempDir(), "settings")
		follow := func(wants ...string) { // the successive values of "config/a"; "" if it does not exist
			ctx, cancel := context.WithCancel(t.Context())
			err := Follow(ctx, c.DB(0), file, func(settings map[string]string) {
				if settings["config/a"] != wants[0] {
					t.Errorf("%v, want %q", settings, wants[0])
				}
				if wants = wants[1:]; len(wants) == 1 {
					c.Heal()
				} else if len(wants) == 0 {
					cancel()
				}
			})
			if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		if _, err := c.DB(0).Set(t.Context(), "config/a", []byte("1")); err != nil {
			t.Fatal(err)
		}
		follow("1")
		c.Partition([]int{0}, []int{1, 2})
		if _, err := c.DB(1).Delete(t.Context(), "config/a"); err != nil {
			t.Fatal(err)
		}
		follow("1", "")
	})
}

// TestOldRequests checks that a request cannot be executed again after its response has been
// deleted.
func TestOldRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock prevents a new hour from beginning
		db, ctx := replkvtest.Open(t), t.Context()
		for i := range 30 {
			if _, err := db.Set(ctx, "requests/"+hour(i)+"x", []byte("saved")); err != nil {
				t.Fatal(err)
			}
		}
		if err := ForgetRequests(ctx, db); err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			answer, err := DoOnce(ctx, db, hour(i)+"x", func(*replkv.Tx) (string, error) { return "done again", nil })
			if i <= 24 && (answer != "saved" || err != nil) || i > 24 && !errors.Is(err, ErrTooOld) {
				t.Errorf("%d hours ago: %q, %v", i, answer, err)
			}
		}
		if n, err := db.Count(ctx, replkv.Prefix("requests/")); n != 26 || err != nil {
			t.Errorf("%d answers are left, %v", n, err)
		}
	})
}

// TestPods runs the members of the StatefulSet in a single process.
func TestPods(t *testing.T) {
	pods := []string{"app-0", "app-1", "app-2"}
	disks, ports := map[string]string{}, map[string]string{}
	for _, pod := range pods {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		disks[pod], ports[pod+".app:7000"] = t.TempDir(), l.Addr().String()
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	start := func(pod string, join bool) *replkv.DB {
		t.Helper()
		cfg := InPod(pod, join)
		cfg.Dir, cfg.Listen, cfg.InsecurePeers = disks[pod], ports[cfg.Addr], true
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", ports[addr])
		}
		db, err := replkv.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		return db
	}
	var dbs []*replkv.DB
	for _, pod := range pods {
		dbs = append(dbs, start(pod, false))
	}
	w := httptest.NewRecorder()
	if Ready(dbs[0])(w, httptest.NewRequest("GET", "/ready", nil)); w.Code != http.StatusOK {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	if _, err := dbs[0].Set(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}

	// A pod that still has its disk carries on, even if join is set.
	if err := dbs[1].Close(); err != nil {
		t.Fatal(err)
	}
	if err := start("app-1", true).Ready(t.Context()); err != nil {
		t.Fatal(err)
	}

	// Replace the disk of the last pod.
	if _, err := dbs[0].Remove(t.Context(), "app-2"); err != nil {
		t.Fatal(err)
	}
	if err := dbs[2].Close(); err != nil {
		t.Fatal(err)
	}
	disks["app-2"] = t.TempDir()
	again := start("app-2", true)
	m, err := dbs[0].AddVoter(t.Context(), "app-2", "app-2.app:7000")
	if err != nil || !slices.ContainsFunc(m.Members, func(m replkv.Member) bool { return m.ID == "app-2" && !m.Nonvoter }) {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := again.Get(t.Context(), "k"); err != nil {
		t.Error(err)
	}
	w = httptest.NewRecorder()
	if err := again.Close(); err != nil {
		t.Error(err)
	}
	if Ready(again)(w, httptest.NewRequest("GET", "/ready", nil)); w.Code != http.StatusServiceUnavailable {
		t.Errorf("a closed member is ready: %d", w.Code)
	}
}
