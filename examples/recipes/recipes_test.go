//go:build full

package recipes

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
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
		time.Sleep(2 * time.Minute)                     // a renewal is due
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
				if settings["a"] != wants[0] {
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
		if _, err := c.DB(0).Set(t.Context(), "config/a", []byte(`"1"`)); err != nil {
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
			if (i <= 24 && (answer != "saved" || err != nil)) || (i > 24 && !errors.Is(err, ErrTooOld)) {
				t.Errorf("%d hours ago: %q, %v", i, answer, err)
			}
		}
		if n, err := db.Count(ctx, replkv.Prefix("requests/")); n != 26 || err != nil {
			t.Errorf("%d answers are left, %v", n, err)
		}
	})
}

// TestPods runs the members of the StatefulSet in a single process. A list takes the place of the service's name.
func TestPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, shared, pods := memnet.New(), secret.Generate(), []string{"app-0:7000", "app-1:7000", "app-2:7000"}
		listen := func(addr string) net.Listener {
			l, err := network.Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		start := func(i int) (db *replkv.DB, stop func()) {
			env := map[string]string{"REPLKV_SECRET": shared, "REPLKV_CLUSTER_TOKEN": "production", "REPLKV_ZONE": pods[i]}
			cfg := InPod(func(name string) string { return env[name] })
			cfg.ID, _, _ = strings.Cut(pods[i], ":")
			cfg.Dir, cfg.Addr, cfg.Join, cfg.Listener, cfg.Dial = t.TempDir(), pods[i], pods, listen(pods[i]), network.Dialer(cfg.ID)
			db, err := replkv.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- RunPod(ctx, db, listen(cfg.ID+":8080")) }()
			stop = sync.OnceFunc(func() {
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
			t.Cleanup(stop)
			return db, stop
		}
		probe := func(want int) {
			t.Helper()
			dial := network.Dialer("kubelet")
			kubelet := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
				DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }}}
			synctest.Wait()
			resp, err := kubelet.Get("http://app-2:8080/readyz")
			if err != nil || resp.Body.Close() != nil || resp.StatusCode != want {
				t.Fatalf("got %v, %v, want status %d", resp, err, want)
			}
		}
		_, stop := start(2)
		probe(http.StatusServiceUnavailable)
		start(1)
		db, _ := start(0)
		if _, err := db.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		stop()
		again, _ := start(2) // with an empty disk
		if err := again.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // a probe's period; the pod is ready only once it votes again
		probe(http.StatusOK)
		if _, err := again.Get(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}
