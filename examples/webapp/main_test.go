package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// replica is a running copy of the application.
type replica struct {
	url  string
	stop func() error
}

// call returns the status and the body of a response, or the error.
func (r replica) call(browser *http.Client, method, path string) string {
	request, _ := http.NewRequest(method, r.url+path, nil)
	response, err := browser.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func TestRollingDeploy(t *testing.T) {
	sweep.Alone(t, "limits the real time between two ticks")
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var starts []time.Time
	runs := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(starts)
	}
	secret := rand.Text() + rand.Text()
	start := func(m *process.Member) replica {
		web, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() {
			stopped <- run(ctx, replkv.Config{Dir: m.Dir, ID: m.ID, Peers: c.Table(nil), Voters: 3, Secret: secret}, web, func() {
				mu.Lock()
				defer mu.Unlock()
				starts = append(starts, time.Now())
			})
		}()
		r := replica{"http://" + web.Addr().String(), sync.OnceValue(func() error { cancel(); return <-stopped })}
		t.Cleanup(func() { r.stop() })
		return r
	}
	ready := func(r replica) {
		await(t, "a ready replica", func() bool { return r.call(http.DefaultClient, "GET", "/readyz")[:3] == "200" })
	}
	replicas := []replica{start(c.Members[0]), start(c.Members[1]), start(c.Members[2])}
	for _, r := range replicas {
		ready(r)
	}

	browsers := map[*http.Client]string{} // what each must see
	visit := func(r replica, logout bool) {
		jar, _ := cookiejar.New(nil)
		browser, user := &http.Client{Jar: jar}, fmt.Sprint("user", len(browsers))
		browsers[browser] = "200 hello " + user + "\n"
		r.call(browser, "POST", "/login?user="+user)
		if logout {
			browsers[browser] = "401 not logged in\n"
			r.call(browser, "POST", "/logout")
		}
	}
	verify := func(r replica) {
		t.Helper()
		for browser, want := range browsers {
			if got := r.call(browser, "GET", "/"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
	for i, m := range c.Members {
		visit(replicas[i], false)
		visit(replicas[i], true)
		if err := replicas[i].stop(); err != nil {
			t.Error(err)
		}
		other, before := replicas[(i+1)%3], runs()
		visit(other, false)
		verify(other)
		await(t, "a tick", func() bool { return runs() > before })
		replicas[i] = start(m)
		ready(replicas[i])
		verify(replicas[i])
	}
	mu.Lock()
	defer mu.Unlock()
	for i := 1; i < len(starts); i++ { // the replicas share a clock, so they would start the same tick together
		if starts[i].Sub(starts[i-1]) < 250*time.Millisecond {
			t.Fatalf("a tick has run twice: %v", starts)
		}
	}
}
