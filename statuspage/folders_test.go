package statuspage

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/replkvtest"
)

var (
	row      = regexp.MustCompile(`<th scope="row"[^>]*><a href="([^"]*)">([^<]*)</a>`)
	nextPage = regexp.MustCompile(`href="([^"]*)">Next keys`)
)

// rows returns the names and the links in a list of keys, from all of its pages.
func rows(t *testing.T, h http.Handler, target string) (names, links []string) {
	t.Helper()
	for {
		page := get(t, h, target)
		for _, m := range row.FindAllStringSubmatch(page, -1) {
			names, links = append(names, html.UnescapeString(m[2])), append(links, "/"+html.UnescapeString(m[1]))
		}
		next := nextPage.FindStringSubmatch(page)
		if next == nil {
			return names, links
		}
		target = "/" + html.UnescapeString(next[1])
	}
}

// keyLinks returns the links to all keys in a folder and below it.
func keyLinks(t *testing.T, h http.Handler, target string) (all []string) {
	t.Helper()
	_, links := rows(t, h, target)
	for _, l := range links {
		if strings.HasPrefix(l, "/keys?") {
			all = append(all, keyLinks(t, h, l)...)
		} else {
			all = append(all, l)
		}
	}
	return all
}

func TestFolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		h := New(db, Options{Keys: true, Hide: func(key string) bool { return strings.Contains(key, "private") }})
		var want []string
		for i := range keysOnPage + 2 { // so that a page ends with a folder
			name := fmt.Sprintf("users/%03d/", i)
			set(t, db, name+"a-private", "x")
			set(t, db, name+"mail", "x")
			set(t, db, fmt.Sprintf("users/%03d-private/k", i), "x")
			want = append(want, name)
		}
		before := set(t, db, "users/", "a key with the name of its folder")
		set(t, db, "top", "x")
		for target, want := range map[string][]string{
			"/keys":                               {"top", "users/"},
			fmt.Sprint("/keys?revision=", before): {"users/"},
			"/keys?prefix=users/":                 append([]string{"users/"}, want...),
			"/keys?prefix=users/00":               want[:10],
			"/keys?prefix=users/007/":             {"users/007/mail"},
		} {
			if got, _ := rows(t, h, target); !slices.Equal(got, want) {
				t.Errorf("%s lists %q, want %q", target, got, want)
			}
			if page := get(t, h, target); strings.Contains(page, "private") {
				t.Errorf("%s names a hidden key:\n%s", target, page)
			}
		}
		wants(t, get(t, h, "/key?key=users/007/mail"), `href="keys?prefix=users%2f007%2f&amp;revision=">007/</a>`)
	})
}

func TestTabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		h := New(db, Options{Keys: true})
		for target, current := range map[string]string{"/": "Overview", "/keys": "Keys", "/key?key=k": "Keys", "/layers": "Queues and indexes"} {
			wants(t, get(t, h, target), `href="./"`, `href="keys"`, `href="layers"`, `aria-current="page">`+current+"<")
		}
		if page := get(t, New(db, Options{}), "/"); strings.Contains(page, "<nav") {
			t.Errorf("without Options.Keys, the tabs lead nowhere:\n%s", page)
		}
	})
}

func TestJSONIsIndented(t *testing.T) {
	for value, want := range map[string]string{
		`{"b":[1e999,12345678901234567890],"a":"<"}`: "{\n  \"b\": [\n    1e999,\n    12345678901234567890\n  ],\n  \"a\": \"<\"\n}",
		`12`: "", `"text"`: "", `{"a":1} x`: "", `{"a":`: "", "": "",
		strings.Repeat(`["]",`, 4000) + "1" + strings.Repeat("]", 4000): "",
	} {
		if got := indentJSON([]byte(value), maxJSONBytes); got != want {
			t.Errorf("%.50q: got %.100q, want %q", value, got, want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		set(t, db, "k", `{"a":"<script>"}`)
		h := New(db, Options{Keys: true})
		wants(t, get(t, h, "/key?key=k"), "{\n  &#34;a&#34;: &#34;&lt;script&gt;&#34;\n}")
		wants(t, get(t, h, "/key?key=k&hex=1"), "7b 22 61 22 3a 22")
	})
}
