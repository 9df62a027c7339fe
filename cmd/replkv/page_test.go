package main

import (
	"context"
	"flag"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestStatusPage opens the status page in a real browser while the cluster serves writes and then
// loses its leader. To save the screenshots, run REPLKV_ALONE=1 go test -run StatusPage -artifacts -outputdir DIR.
// The test then takes longer, so that the charts contain more data.
func TestStatusPage(t *testing.T) {
	sweep.Alone(t, "needs Chromium, and follows a page in real time")
	t.Parallel()
	charts := 3 * time.Second
	if flag.Lookup("test.artifacts").Value.String() == "true" {
		charts = 40 * time.Second
	}
	b := newBrowser(t)
	s := &script{t: t, dir: t.TempDir()}
	members := map[string]*running{}
	pages := map[string]string{}
	seed := s.found("--id 1")
	for _, id := range []string{"1", "2", "3"} {
		addr := "127.0.0.1:0"
		if id == "1" {
			addr = seed
		}
		line := "serve --status-page 127.0.0.1:0 --status-keys --addr " + addr + " --id " + id + " --join " + seed
		p := s.start(line)
		pages[id] = p.says(`^status page at (\S+)$`)
		p.addr = p.says(`^member \S+ is ready at (\S+),`)
		members[id] = p
	}
	s.endpoints = strings.Join([]string{members["1"].addr, members["2"].addr, members["3"].addr}, ",")
	s.until("check", "all 3 voters answer")
	s.writeAndRead()

	b.find(pages, "As far as this member knows, all 3 voters answer")
	b.shoot("follower")
	b.pause(charts)
	first := b.find(pages, "All 3 voters answer, and 1 may fail: there is nothing to do.")
	b.see("#charts", "/s")
	b.shoot("healthy")

	members[first].kill()
	b.see("#lost", "This member has not answered since")
	b.until(`document.title == "No answer - member ` + first + ` - replkv"`)
	b.shoot("lost")
	delete(pages, first)
	b.find(pages, "2 of 3 voters answer, and the next loss stops the cluster: start member "+first+" again.")
	b.pause(charts)
	second := b.find(pages, "start member "+first+" again.")
	b.see("#members", "down")
	b.see("#charts", "/s")
	b.shoot("degraded")

	b.searchKeys("alerts/")
	b.see(".keys", "alerts/1")
	b.shoot("keys")
	b.follow(chromedp.Click(`//a[contains(., "alerts/1")]`))
	b.see("main", "<script>alert(2)</script>")
	b.see("main", "The key was created at revision")
	b.follow(chromedp.Click(`//a[contains(., "hex")]`))
	b.see("pre", "3c 73 63 72 69 70 74")
	b.shoot("key")
	b.follow(chromedp.Click("header a"))
	b.see("#charts", "/s")

	for id, member := range members {
		if id != second {
			member.kill()
		}
	}
	b.see("#health", "1 of 3 voters answer, and 2 are needed: start members")
	b.shoot("outage")
	b.searchKeys("alerts/1")
	b.see(".keys", "alerts/1") // works without a leader
	b.see("#note", "This member has no quorum, and may be behind")
	b.shoot("behind")
}

// searchKeys goes to the tab of the keys, and enters a prefix there.
func (b *browser) searchKeys(prefix string) {
	b.t.Helper()
	b.follow(chromedp.Click(`header a[href=keys]`))
	b.see(".keys", "alerts/")
	b.follow(chromedp.SendKeys(`input[name=prefix]`, prefix+"\r"))
}

// The page must not be accessible to other hosts, nor to a website whose name resolves to this
// host.
func TestLocalOnly(t *testing.T) {
	s := &script{t: t, dir: t.TempDir()}
	s.run(3, "serve --status-page :8080", "no login")
	s.run(3, "serve --status-keys", "--status-keys needs --status-page")
	h := cli.LocalOnly(http.NotFoundHandler())
	for host, want := range map[string]int{"127.0.0.1:8080": 404, "localhost:8080": 404, "[::1]:8080": 404, "evil.example:8080": 403, "evil.example": 403, "": 403} {
		r := httptest.NewRequest("GET", "/", nil)
		r.Host = host
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("Host %q: %d, want %d", host, w.Code, want)
		}
	}
}

// writeAndRead generates load until the test ends, so that the charts contain data.
func (s *script) writeAndRead() {
	c, err := client.Dial(client.Config{Endpoints: strings.Split(s.endpoints, ","), Insecure: true})
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range 3 {
		if _, err := c.Set(s.t.Context(), "alerts/1", fmt.Appendf(nil, "<script>alert(%d)</script>", i)); err != nil {
			s.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			began := time.Now()
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("jobs/%d-%03d", i, n%200)
				c.Set(ctx, key, []byte(`{"state": "waiting"}`))
				c.Get(ctx, key)
				wait := time.Duration(15+10*math.Sin(time.Since(began).Seconds()/4)) * time.Millisecond
				select {
				case <-time.After(wait):
				case <-ctx.Done():
				}
			}
		})
	}
	s.t.Cleanup(func() {
		cancel()
		wg.Wait()
		c.Close()
	})
}
