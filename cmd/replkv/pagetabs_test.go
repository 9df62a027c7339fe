package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/statuspage"
)

// browse serves a handler, and opens its root in a browser.
func browse(t *testing.T, h http.Handler) *browser {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	b := newBrowser(t)
	b.open(server.URL)
	return b
}

func (b *browser) click(link string) {
	b.t.Helper()
	b.follow(chromedp.Click(fmt.Sprintf(`//a[starts-with(., '%s')]`, link)))
}

func TestStatusPageForms(t *testing.T) {
	sweep.Alone(t, "needs Chromium")
	t.Parallel()
	db := replkvtest.Open(t)
	const key = "two\nlines  \xff" // a form would change each of these
	var old replkv.Revision
	for old < 1000 {
		var err error
		if old, err = db.Set(t.Context(), key, []byte("\nold")); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{key, "a b", "a  b", "a b ", " "} {
		if _, err := db.Set(t.Context(), name, []byte("new"), replkv.TTL(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	b := browse(t, statuspage.New(db, statuspage.Options{Keys: true}))
	b.click("Keys")
	b.until(`new Set([...document.querySelectorAll(".keys a")].filter(a => a.offsetWidth > 0).map(a => a.innerText.trim())).size == 5`)
	b.shoot("names")
	b.click(`"two`)
	b.see("main", "This key expires in 59 min")
	b.shoot("ttl")
	b.follow(chromedp.SendKeys(`input[name=revision]`, " 1,000 \r"))
	b.see(".version", "Revision 1000")
	b.until(`document.querySelector("pre").textContent == "\nold"`)
	b.click("Newest version")
	b.until(`document.querySelector("pre").textContent == "new"`)
}

func TestStatusPageQueues(t *testing.T) {
	sweep.Alone(t, "needs Chromium")
	t.Parallel()
	db := replkvtest.Open(t)
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	plain := replkv.IndexedTable[string]{Store: db, Prefix: "tenants/northern-europe/customers/"}
	indexed := replkv.IndexedTable[string]{
		Store:   db,
		Prefix:  plain.Prefix,
		Indexes: []replkv.Index[string]{{Name: "words_of_the_postal_address", Values: strings.Fields}},
	}
	q := queue.Queue[map[string]string]{
		Store:       db,
		Prefix:      "tenants/northern-europe/outgoing-mails/",
		MaxAttempts: 1,
	}
	_, err := indexed.Set(ctx, "ann", "1 High Street")
	_, plainErr := plain.Set(ctx, "bob", "2 Low Street")
	err = errors.Join(err, plainErr, q.PauseGroup(ctx, "example.org"))
	for i := range 30 {
		_, enqueueErr := q.Enqueue(ctx, map[string]string{"to": fmt.Sprintf("user%d@example.com", i)})
		err = errors.Join(err, enqueueErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	running := make(chan struct{})
	worker.Go(func() {
		q.Work(ctx, 1, func(ctx context.Context, j *queue.Job[map[string]string]) error {
			if j.Value["to"] == "user0@example.com" {
				return errors.New("550 <user0@example.com>: \"no such user\"\n(in reply to RCPT TO)")
			}
			close(running)
			<-ctx.Done()
			return ctx.Err()
		})
	})
	<-running

	b := browse(t, statuspage.New(db, statuspage.Options{Keys: true}))
	b.click("Queues and indexes")
	b.see("main", "1 paused group")
	b.see("main", "lagging")
	b.shoot("queues")
	b.follow(chromedp.Click(`a[href$="state=dead"]`))
	b.see(".job", "550 <user0@example.com>: \"no such user\"\n(in reply to RCPT TO)")
	b.shoot("dead")
	b.click("Running")
	b.see(".job", "Started ")
	b.shoot("running")
	b.click("Ready")
	b.click("Next jobs")
	b.see("main", "user29@example.com")
}

func TestStatusPageRefresh(t *testing.T) {
	sweep.Alone(t, "needs Chromium, and follows a page in real time")
	t.Parallel()
	var events statuspage.Recorder
	listener := events.Listen(replkv.EventListener{})
	listener.DiskStalled(replkv.StallEvent{For: time.Second})
	first := replkvtest.Open(t)
	var page atomic.Value
	page.Store(statuspage.New(first, statuspage.Options{Events: &events}))
	var dead atomic.Bool
	b := browse(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if dead.Load() {
			panic(http.ErrAbortHandler)
		}
		page.Load().(http.Handler).ServeHTTP(w, r)
	}))
	b.see("main", "--status-keys")

	// Each of these texts stays, while its neighbours change.
	for selector, text := range map[string]string{"#events .bad span": "the disk is stalled", "#members .role": "leader", "#limits div:nth-child(6) dd span": "1 to "} {
		b.until(fmt.Sprintf(`(node => (getSelection().setBaseAndExtent(node, 0, node, %d), true))(document.querySelector(%q).firstChild)`, len(text), selector))
		listener.DiskStalled(replkv.StallEvent{Over: true})
		rev, err := first.Set(t.Context(), "k", nil)
		if err != nil {
			t.Fatal(err)
		}
		b.see("#limits", fmt.Sprint("1 to ", rev))
		if selected := ask(b, chromedp.Evaluate[string](`getSelection().toString()`)); selected != text {
			t.Errorf("after a refresh, %q is selected, want %q", selected, text)
		}
	}
	b.until(`document.querySelectorAll("#events li").length == 4 && document.querySelectorAll("#events li.bad:last-of-type").length == 1`)

	// The title is all that one sees of a tab in the background.
	b.until(`Object.defineProperty(document, "hidden", {value: true, configurable: true}).hidden`)
	dead.Store(true)
	b.until(`document.title.startsWith("No answer - member ")`)
	b.until(`delete document.hidden`)
	page.Store(statuspage.New(replkvtest.Open(t), statuspage.Options{}))
	dead.Store(false)
	b.until(`document.title.startsWith("Healthy - member ")`)
	b.until(`charts.every(({plot}) => plot.series.every(s => !s.spanGaps)) && /\d,(null,)+\d/.test(JSON.stringify(charts[0].plot.data[1]))`)
}
