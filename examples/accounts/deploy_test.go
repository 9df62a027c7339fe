//go:build full

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
)

// replica is a running service behind a load balancer.
type replica struct {
	*service
	inUse atomic.Int32 // the balancer waits for its requests before it lets the replica stop
	stop  func()
}

// TestRollingDeploy replaces three replicas under load by a release with another index, and goes
// back.
func TestRollingDeploy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.ElectionTimeout = time.Second }))
		network := memnet.New()
		web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return network.Dialer("user")(ctx, addr) }}}
		var mu sync.Mutex // protects the two maps
		greeted, reported := map[string]int{}, map[time.Time]int{}
		var replicas [3]atomic.Pointer[replica]
		start := func(i int, byName bool) {
			s := newService(c.DB(i))
			if byName {
				s.accounts.Indexes = append(s.accounts.Indexes, replkv.Index[account]{Name: "name", Values: func(a account) []string { return []string{a.Name} }})
			}
			s.greet = func(ctx context.Context, job *queue.Job[account]) error {
				mu.Lock()
				greeted[job.Value.Email]++
				mu.Unlock()
				time.Sleep(2 * time.Second)
				return ctx.Err()
			}
			s.report = func(int64) {
				mu.Lock()
				defer mu.Unlock()
				reported[time.Now().Truncate(time.Minute)]++
			}
			l, err := network.Listen(fmt.Sprintf("app%d:80", i))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- s.run(ctx, l) }()
			if res, err := web.Get(fmt.Sprintf("http://app%d/accounts", i)); err != nil || res.Body.Close() != nil { // until it is ready
				t.Fatal(err)
			}
			replicas[i].Store(&replica{service: s, stop: func() {
				if cancel(); <-done != nil {
					t.Errorf("replica %d has not stopped cleanly", i)
				}
			}})
		}
		stop := func(i int) {
			r := replicas[i].Swap(nil)
			for r.inUse.Load() > 0 {
				time.Sleep(time.Millisecond)
			}
			r.stop()
			c.Crash(i) // tells the harness
		}
		for i := range 3 {
			start(i, false)
		}

		load, end := context.WithCancel(t.Context())
		var users sync.WaitGroup
		var created atomic.Int64
		call := func(n int, send func(url string, r *replica) (*http.Response, error)) {
			for ; ; n++ {
				if r := replicas[n%3].Load(); r != nil {
					r.inUse.Add(1)
					if replicas[n%3].Load() != r {
						r.inUse.Add(-1)
						continue
					}
					defer r.inUse.Add(-1)
					res, err := send(fmt.Sprintf("http://app%d/accounts", n%3), r)
					if err != nil {
						t.Error(err)
						return
					}
					defer res.Body.Close()
					if body, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK {
						t.Errorf("response during the deployment = %s: %s, want 200 OK", res.Status, body)
					}
					return
				}
			}
		}
		for user := range 2 {
			users.Go(func() {
				for n := 0; load.Err() == nil; n++ {
					name := fmt.Sprint(user, "-", n)
					call(n, func(url string, _ *replica) (*http.Response, error) {
						return web.Post(url, "", strings.NewReader(fmt.Sprintf(`{"email": "%s@example.com", "name": %[1]q}`, name)))
					})
					created.Add(1)
					call(n+1, func(url string, r *replica) (*http.Response, error) {
						if len(r.accounts.Indexes) == 3 {
							if _, err := r.accounts.Lookup(t.Context(), "name", name); err != nil {
								t.Errorf("Lookup of the new account %s by name failed: %v", name, err)
							}
						}
						return web.Get(url + "/" + name + "@example.com")
					})
					time.Sleep(500 * time.Millisecond)
				}
			})
		}
		for _, byName := range []bool{true, false} {
			for i := range 3 {
				time.Sleep(10 * time.Second)
				stop(i)
				c.Restart(i)
				start(i, byName)
			}
		}
		end()
		users.Wait()
		time.Sleep(5 * time.Second)
		for i := range 3 {
			stop(i)
		}
		for email, n := range greeted {
			if n != 1 {
				t.Errorf("%s was greeted %d times", email, n)
			}
		}
		if len(greeted) != int(created.Load()) || len(greeted) < 100 || len(reported) < 2 {
			t.Errorf("%d of %d accounts were greeted, and the reports are %v", len(greeted), created.Load(), reported)
		}
		for minute, n := range reported {
			if n != 1 {
				t.Errorf("%d reports in the minute from %v", n, minute)
			}
		}
	})
}
