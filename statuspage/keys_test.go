package statuspage

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// linkTo returns the target of the first link with a text, or "" if there is none.
func linkTo(page, text string) string {
	m := regexp.MustCompile(`href="([^"]*)"[^>]*>` + regexp.QuoteMeta(text) + `</a>`).FindStringSubmatch(page)
	if m == nil {
		return ""
	}
	return "/" + html.UnescapeString(m[1])
}

// click returns the page to which a link leads.
func click(t *testing.T, h http.Handler, page, text string) string {
	t.Helper()
	target := linkTo(page, text)
	if target == "" {
		t.Fatalf("no link %q in\n%s", text, page)
	}
	return get(t, h, target)
}

func lacks(t *testing.T, body string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(body, text) {
			t.Fatalf("%q is in\n%s", text, body)
		}
	}
}

// withKeys runs a test in virtual time, on a store whose page shows its keys.
func withKeys(t *testing.T, test func(t *testing.T, db *replkv.DB, h http.Handler)) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		test(t, db, New(db, Options{Keys: true}))
	})
}

func TestSpacesInNamesCanBeSeen(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		keys := []string{" ", "a   b", "a  b", "a b", "a b "}
		for i, key := range keys {
			set(t, db, key, fmt.Sprint("\nvalue ", i))
		}
		names, links := rows(t, h, "/keys")
		if want := []string{`" "`, `"a \x20 b"`, `"a \x20b"`, `a b`, `"a b "`}; !slices.Equal(names, want) {
			t.Fatalf("the names are %q, want %q", names, want)
		}
		for i, name := range names {
			value := fmt.Sprint(">\n\nvalue ", i, "</pre>") // a browser drops the first newline
			wants(t, get(t, h, links[i]), value)
			wants(t, get(t, h, "/key?name="+url.QueryEscape(name)), value)
		}
		wants(t, get(t, h, "/keys"), ">↵value 0<")
	})
}

func TestKeyShowsItsTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 3), t.Context()
		db := c.DB((c.Leader() + 1) % 3)
		h := New(db, Options{Keys: true})
		lease, err := db.Grant(ctx, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		for key, option := range map[string]replkv.SetOption{"ttl": replkv.TTL(10 * time.Minute), "leased": replkv.WithLease(lease)} {
			if _, err := db.Set(ctx, key, nil, option); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(29500 * time.Millisecond)
		wants(t, get(t, h, "/key?key=ttl"), "This key expires in 9 min 30 s (2000-01-01 00:10:")
		wants(t, get(t, h, "/key?key=leased"), "This key expires in 30 s")
		kept := set(t, db, "leased", "for good")
		lacks(t, get(t, h, "/key?key=leased")+get(t, h, fmt.Sprint("/key?key=leased&revision=", kept-1)), "expire")
		c.Partition()
		wants(t, get(t, h, "/key?key=ttl"), "The time that it has left is unknown")
	})
}

func TestRevisionAsPeopleTypeIt(t *testing.T) {
	for text, want := range map[string]replkv.Revision{
		"1,234": 1234, " 1234 ": 1234, "1 234 567": 1234567, "1\u202f234": 1234, "  ": 0,
		"1,2": -1, "12 34": -1, "1.234": -1, ",": -1,
	} {
		f := parseForm(httptest.NewRequest("GET", "/?revision="+url.QueryEscape(text), nil), header{})
		if refused := f.Error != ""; refused != (want < 0) || !refused && f.at != want {
			t.Errorf("%q is revision %d with the error %q, want %d", text, f.at, f.Error, want)
		}
	}
}

func TestOlderVersionsLeadToTheNewest(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		for i := range versionsShown + 1 {
			set(t, db, "k", fmt.Sprintf("text-%02d", i))
		}
		newest := get(t, h, "/key?key=k")
		lacks(t, newest, "Newest version")
		if back := click(t, h, click(t, h, newest, "Older versions"), "Newest version"); back != newest {
			t.Errorf("the link leads to\n%s", back)
		}
	})
}

func TestCutValueCanBeDownloaded(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		value := "<script>" + strings.Repeat("x", shownBytes) + "\xff"
		set(t, db, "a&b", value)
		set(t, db, "a&b", "newer")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", linkTo(get(t, h, "/key?key=a%26b"), "Download the whole value"), nil))
		if w.Body.String() != value {
			t.Errorf("got %d bytes, want %d", w.Body.Len(), len(value))
		}
		wants(t, fmt.Sprint(w.Header()), "Content-Type:[application/octet-stream]", "Content-Disposition:[attachment", "nosniff")
	})
}

func TestPagingBothWays(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		for i := range 2*keysOnPage + 5 {
			set(t, db, fmt.Sprintf("p/%03d/in a folder", i), "x")
			set(t, db, fmt.Sprintf("p/%03d/too", i), "x")
		}
		first := get(t, h, "/keys?prefix=p/")
		second := click(t, h, first, "Next keys")
		third := click(t, h, second, "Next keys")
		lacks(t, first, "Previous keys")
		lacks(t, third, "Next keys")
		top, bottom, _ := strings.Cut(second, "<table")
		wants(t, top, "Previous keys", "Next keys")
		wants(t, bottom, "Previous keys", "Next keys")
		if click(t, h, third, "Previous keys") != second || click(t, h, second, "Previous keys") != first {
			t.Error("the previous pages are not those that led here")
		}
		wants(t, get(t, h, "/keys?prefix=p/&before=p/000/"), "p/000/") // as after a deletion of the first page's keys
	})
}

func TestPageSaysHowToGetTheKeys(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		lacks(t, get(t, h, "/"), "--status-keys")
		set(t, db, "k", "secret")
		for target, status := range map[string]int{"/": 200, "/keys": 404, "/key?key=k": 404, "/value?key=k": 404, "/layers": 404, "/jobs?queue=q/": 404} {
			w := httptest.NewRecorder()
			New(db, Options{}).ServeHTTP(w, httptest.NewRequest("GET", target, nil))
			wants(t, w.Body.String(), "--status-keys", "Options.Keys")
			lacks(t, w.Body.String(), "secret")
			if w.Code != status {
				t.Errorf("%s has status %d, want %d", target, w.Code, status)
			}
		}
	})
}

func TestChartsOfANewProcessBeginWithAGap(t *testing.T) {
	withKeys(t, func(t *testing.T, _ *replkv.DB, h http.Handler) {
		time.Sleep(sampleEvery + time.Millisecond)
		if points := get(t, h, "/points"); !regexp.MustCompile(`^\[\[[\d.]+(,null){10}\],\[[\d.]+,\d`).MatchString(points) {
			t.Errorf("the points are %s", points)
		}
	})
}
