package statuspage

import (
	"encoding/json"
	"fmt"
	"html"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// get returns the body of a response, which must have status 200.
func get(t *testing.T, h http.Handler, target string) string {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", target, nil))
	if w.Code != http.StatusOK {
		t.Fatalf("GET %s: %d %s", target, w.Code, w.Body)
	}
	return w.Body.String()
}

func wants(t *testing.T, body string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Fatalf("no %q in\n%s", text, body)
		}
	}
}

// waitForEvent waits until the status page shows an event. The store reports events on a goroutine
// of its own, so the page may show other consequences first.
func waitForEvent(t *testing.T, h http.Handler, text string) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		if page := get(t, h, "/"); strings.Contains(page, text) {
			return
		} else if time.Since(began) > 30*time.Second {
			t.Fatalf("no event %q in\n%s", text, page)
		}
	}
}

func set(t *testing.T, db *replkv.DB, key, value string) replkv.Revision {
	t.Helper()
	rev, err := db.Set(t.Context(), key, []byte(value))
	if err != nil {
		t.Fatal(err)
	}
	return rev
}

func TestMounted(t *testing.T) {
	db := replkvtest.Open(t)
	mux := http.NewServeMux()
	mux.Handle("/replkv/", http.StripPrefix("/replkv", New(db, Options{})))
	srv := httptest.NewServer(mux)
	defer srv.Close()
	for _, c := range []struct {
		method, path string
		want         int
	}{
		{"GET", "/replkv/", 200}, {"GET", "/replkv", 200}, {"GET", "/replkv/points", 200}, {"GET", "/replkv/points?after=soon", 400}, {"GET", "/replkv/static/page.js", 200},
		{"GET", "/replkv/static/uPlot.iife.min.js", 200},
		{"POST", "/replkv/", 405}, {"DELETE", "/replkv/points", 405},
		{"GET", "/replkv/keys", 404}, {"GET", "/replkv/key", 404}, // disabled by default
	} {
		req, err := http.NewRequest(c.method, srv.URL+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if res.StatusCode != c.want {
			t.Errorf("%s %s: %d, want %d", c.method, c.path, res.StatusCode, c.want)
		}
		if csp := res.Header.Get("Content-Security-Policy"); res.StatusCode != 404 && !strings.Contains(csp, "default-src 'none'") || strings.Contains(csp, "unsafe") {
			t.Errorf("%s %s: Content-Security-Policy %q", c.method, c.path, csp)
		}
		if regexp.MustCompile(`<[^>]* (style|on[a-z]+)=|<script>|<style`).Match(body) && strings.Contains(res.Header.Get("Content-Type"), "html") {
			t.Errorf("%s: the Content-Security-Policy forbids inline code and styles:\n%s", c.path, body)
		}
	}
}

var link = regexp.MustCompile(`href="(keys?\?[^"]*)"`)

// Keys and values must always be shown as text, whatever they contain, and every key must have a
// page that can be opened.
func TestHostileKeys(t *testing.T) {
	db := replkvtest.Open(t)
	h := New(db, Options{Keys: true})
	hostile := []string{`<script>alert(1)</script>`, `"><img src=x onerror=alert(1)>`, "javascript:alert(1)", "a&b=c#d?e%41+f", "\x00\xff\xfe", "\u202egnp.exe",
		"two\nlines", `"quoted"`, "../../etc", "\xff<img>/\"/k", "{{.}}", strings.Repeat("k", 4096)}
	for i, key := range hostile {
		set(t, db, key, fmt.Sprint("value ", i, hostile[i]))
	}
	list := get(t, h, "/keys")
	links := keyLinks(t, h, "/keys")
	if len(links) != len(hostile) {
		t.Fatalf("%d links for %d keys:\n%s", len(links), len(hostile), list)
	}
	seen := map[string]bool{}
	for _, l := range links {
		target := l[1:]
		u, err := url.Parse(target)
		if err != nil {
			t.Fatal(err)
		}
		seen[u.Query().Get("key")] = true
		page := get(t, h, "/"+target) + get(t, h, "/"+target+"&hex=1")
		wants(t, page, "version 1", "76 61 6c 75 65 20") // "value "
		if get(t, h, "/"+target+"&hex=0") != get(t, h, "/"+target) {
			t.Errorf("hex=0 changes the page %s", target)
		}
		list += page
	}
	for _, key := range hostile {
		if !seen[key] {
			t.Errorf("no link to %q", key)
		}
		wants(t, get(t, h, "/keys?prefix="+url.QueryEscape(keyText(key))), "key?key=") // searching for the text shown on the page finds the key
	}
	for _, bad := range []string{"<script", "<img", "\u202e", "\x00"} {
		if strings.Contains(list, bad) {
			t.Errorf("%q is on the page without escaping", bad)
		}
	}
	for _, query := range []string{"/keys?revision=x", "/keys?revision=-1", "/keys?revision=9999", "/key", "/key?key=missing", "/keys?prefix=a&after=z", "/points?after=NaN"} {
		get(t, h, query)
	}
}

func TestKeysPages(t *testing.T) {
	db := replkvtest.Open(t)
	h := New(db, Options{Keys: true})
	for i := range keysOnPage + 1 {
		set(t, db, fmt.Sprintf("job/%03d", i), "x")
	}
	set(t, db, "other", "x")
	first := get(t, h, "/keys?prefix=job/")
	wants(t, first, "job/049", "Next keys")
	links := link.FindAllStringSubmatch(first, -1)
	second := get(t, h, "/"+html.UnescapeString(links[len(links)-1][1]))
	if strings.Contains(second, "job/049") || !strings.Contains(second, "job/050") || strings.Contains(second, "other") || strings.Contains(second, "Next keys") {
		t.Errorf("the second page:\n%s", second)
	}

	big := strings.Repeat("v", 600<<10)
	set(t, db, "big/1", big)
	set(t, db, "big/2", big)
	set(t, db, "big/3", big)
	if page := get(t, h, "/keys?prefix=big/"); strings.Contains(page, "big/3") || !strings.Contains(page, "Next keys") {
		t.Error("a page read too many values")
	}
	if page := get(t, h, "/key?key=big/1"); len(page) > 64<<10 || !strings.Contains(page, "more bytes are not shown") {
		t.Errorf("a page of %d bytes for a large value", len(page))
	}
}

func TestVersions(t *testing.T) {
	db := replkvtest.Open(t)
	h := New(db, Options{Keys: true})
	var last replkv.Revision
	for i := range versionsShown + 2 {
		last = set(t, db, "k", fmt.Sprintf("text-%02d", i))
	}
	first := get(t, h, "/key?key=k")
	wants(t, first, "text-11", "text-02", "Older versions")
	links := link.FindAllStringSubmatch(first, -1)
	wants(t, get(t, h, "/"+html.UnescapeString(links[len(links)-1][1])), "text-01", "text-00", "The key was created at revision 2.")
	if _, err := db.Delete(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	wants(t, get(t, h, "/key?key=k"), "There is no such key at this revision.")
	wants(t, get(t, h, fmt.Sprint("/key?key=k&revision=", last)), "text-11")
	wants(t, get(t, h, fmt.Sprint("/keys?revision=", last)), "text-11")
	if err := db.Compact(t.Context(), last-1); err != nil {
		t.Fatal(err)
	}
	wants(t, get(t, h, fmt.Sprint("/key?key=k&revision=", last)), "text-10", "Older versions are no longer kept.")
	wants(t, get(t, h, "/keys?revision=3"), fmt.Sprintf("The oldest one is %d.", last-1))
}

// The page, including the key browser, must respond immediately during an outage and after Close.
func TestOutage(t *testing.T) { synctest.Test(t, testOutage) }

func testOutage(t *testing.T) {
	events := make([]Recorder, 3)
	c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(i int, cfg *replkv.Config) { cfg.Events = events[i].Listen(cfg.Events) }))
	leader := c.Leader()
	for i := range 20 { // more than the first scan of List reads
		set(t, c.DB(leader), fmt.Sprint("folder/", i), "x")
	}
	set(t, c.DB(leader), "k", "still here")
	left := (leader + 1) % 3
	if _, err := c.DB(left).Get(t.Context(), "k"); err != nil { // after this, the member has the key
		t.Fatal(err)
	}
	db := c.DB(left)
	h := New(db, Options{Keys: true, Events: &events[left], MemberURL: func(m replkv.Member) string { return "https://" + m.ID + ".example/" }})
	waitForEvent(t, h, "As far as this member knows")
	wants(t, get(t, h, "/"), "Healthy", `href="https://`+c.DB(leader).Status().ID+`.example/"`)
	waitForEvent(t, h, " is the leader")

	c.Crash(leader)
	c.Crash((leader + 2) % 3)
	began := time.Now()
	for page := ""; !strings.Contains(page, "1 of 3 voters answer, and 2 are needed"); time.Sleep(100 * time.Millisecond) {
		asked := time.Now()
		page = get(t, h, "/")
		wants(t, get(t, h, "/keys"), "still here")
		wants(t, get(t, h, "/key?key=k"), "still here")
		if took := time.Since(asked); took > 2*time.Second {
			t.Fatalf("three pages took %v", took)
		}
		if time.Since(began) > 30*time.Second {
			t.Fatalf("the page does not show the outage:\n%s", page)
		}
	}
	waitForEvent(t, h, "there is no leader")
	c.Stop(left)
	wants(t, get(t, h, "/"), "The application has closed this member", "the store was closed")
	wants(t, get(t, h, "/keys"), "The keys cannot be read")
}

func TestRecorder(t *testing.T) {
	var r Recorder
	called := 0
	l := r.Listen(replkv.EventListener{SnapshotTaken: func(replkv.SnapshotEvent) { called++ }})
	l.DiskStalled(replkv.StallEvent{For: time.Second})
	for range 2 * keptEvents {
		l.SnapshotTaken(replkv.SnapshotEvent{})
	}
	if e := r.newest(10); called != 2*keptEvents || len(e) != 2 || !strings.Contains(e[0].Text, "200 times") || !e[1].Bad {
		t.Errorf("%d calls, events %+v", called, e)
	}
	for range 2 * keptEvents {
		l.DiskStalled(replkv.StallEvent{Over: true})
	}
	if n := len(r.newest(1000)); n != keptEvents {
		t.Errorf("%d events are kept", n)
	}
}

func TestPoints(t *testing.T) {
	before := replkv.Metrics{WriteLatency: replkv.Histogram{Bounds: []float64{.001, .01, .1}, Counts: []uint64{5, 0, 0, 0}}}
	m := replkv.Metrics{Writes: 200, WriteLatency: replkv.Histogram{Bounds: []float64{.001, .01, .1}, Counts: []uint64{5, 100, 0, 0}}}
	s := leader()
	s.CommitIndex, s.AppliedIndex, s.Members[1].Lag, s.Revision = 10, 7, 40, 500
	var h history
	for i := range keptPoints + 10 {
		at := now.Add(time.Duration(i) * sampleEvery)
		h.add(newPoint(&sample{Metrics: before, at: at.Add(-sampleEvery)}, &sample{m, *s, at}))
	}
	all := h.since(0)
	if p := all[0]; len(all) != keptPoints || p[1] != 250 || p[2] != 100 || math.Abs(float64(p[4])-9.91) > .001 || p[6] != 3 || p[7] != 40 {
		t.Errorf("%d points, the first is %v", len(all), p)
	}
	if some := h.since(float64(all[keptPoints-3][0])); len(some) != 2 {
		t.Errorf("%d new points, want 2", len(some))
	}
	cutOff := sample{Status: replkv.Status{Health: replkv.Health{State: replkv.Unavailable}}, Metrics: before, at: now.Add(-sampleEvery)}
	if p := newPoint(&cutOff, &sample{m, *s, now}); !math.IsNaN(float64(p[1])) {
		t.Errorf("a member that catches up counts %v writes a second", p[1])
	}
	follower(s)
	b, err := json.Marshal(newPoint(&sample{m, *s, now.Add(-sampleEvery)}, &sample{m, *s, now}))
	if err != nil || !strings.HasPrefix(string(b), "[1797508800,0,0,0,null,null,3,null,") {
		t.Errorf("%s, %v", b, err)
	}
}

func TestEncryptedValue(t *testing.T) {
	db := replkvtest.Open(t)
	h := New(db, Options{Keys: true})
	set(t, db, "k", "\xffRKE\x01and so on")
	wants(t, get(t, h, "/keys"), "encrypted, 14 bytes")
	wants(t, get(t, h, "/key?key=k"), "encrypted, 14 bytes")
}
