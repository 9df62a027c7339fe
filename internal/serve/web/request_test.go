package web

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/replkv/replkv/kv"
)

var errMalformed = errors.New("net/http refuses this request")

// parseLine parses a request such as "GET /v1/keys".
func parseLine(line string) (request, error) {
	method, target, _ := strings.Cut(line, " ")
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return request{}, errMalformed
	}
	return parse(method, u, nil)
}

var secondPage = cursor{prefix: "a/", revision: 7, after: "a/\xff&"}

var accepted = map[string]request{
	"GET /v1/keys/a/b/":             {op: opGet, key: "a/b/"},
	"HEAD /v1/keys/a+b%20c?":        {op: opGet, key: "a+b c"},
	"GET /v1/keys/%2F%2Fé|%2F..":    {op: opGet, key: "//é|/.."},
	"GET /v1/keys/%2E%2E":           {op: opGet, key: ".."},
	"GET /v1/keys/%252F%00%ff":      {op: opGet, key: "%2F\x00\xff"},
	"PUT /v1/keys/k?ttl=7d":         {op: opPut, key: "k", ttl: 7 * 24 * time.Hour},
	"DELETE /v1/keys/...":           {op: opDelete, key: "..."},
	"GET /v1/keys?prefix=":          {op: opList},
	"GET /v1/keys?prefix=a//b+%2B=": {op: opList, from: cursor{prefix: "a//b +="}},
	"GET /v1/keys?wait=0":           {op: opList, wait: new(kv.Revision)},

	"GET /v1/keys" + secondPage.next(): {op: opList, from: secondPage},
}

var refused = []string{
	"GET /", "GET /v1/keys/", "GET /v1/kv/k", "GET /v2/keys/k", "GET /v1/keysk", "GET /v1/keys%2Fk", "GET /v1%2Fkeys/k", "GET //v1/keys/k",
	"GET /v1/keys//k", "GET /v1/keys/a//b", "GET /v1/keys/a/./b", "PUT /v1/keys/a/..", "DELETE /v1/keys/.",
	"POST /v1/keys/k", "PATCH /v1/keys/k", "OPTIONS /v1/keys/k", "put /v1/keys/k", "HEAD /v1/keys", "PUT /v1/keys", "DELETE /v1/keys?prefix=a",
	"GET /v1/keys/k?raw", "GET /v1/keys/k?wait=1", "GET /v1/keys/k?if-revision=1", "DELETE /v1/keys/k?ttl=1h", "PUT /v1/keys/k?cas=1",
	"PUT /v1/keys/k?if-revision", "PUT /v1/keys/k?if-revision=", "PUT /v1/keys/k?if-revision=-1", "PUT /v1/keys/k?if-revision=+1", "PUT /v1/keys/k?if-revision=0x1",
	"PUT /v1/keys/k?if-revision=1%0D", "PUT /v1/keys/k?if-revision=9223372036854775808", "PUT /v1/keys/k?if-revision=1&if-revision=1", "PUT /v1/keys/k?If-Revision=1",
	"PUT /v1/keys/k?ttl=", "PUT /v1/keys/k?ttl=0", "PUT /v1/keys/k?ttl=0s", "PUT /v1/keys/k?ttl=30", "PUT /v1/keys/k?ttl=-1h", "PUT /v1/keys/k?ttl=1us", "PUT /v1/keys/k?ttl=9999999w",
	"PUT /v1/keys/k?ttl=1h;if-revision=1", "PUT /v1/keys/k?ttl=1h?if-revision=1", "PUT /v1/keys/k?ttl=1h&",
	"GET /v1/keys?prefix", "GET /v1/keys?prefix=%zz", "GET /v1/keys?prefix=a;wait=1", "GET /v1/keys?wait=", "GET /v1/keys?wait=5s", "GET /v1/keys?limit=1", "GET /v1/keys?page=", "GET /v1/keys?page=2",
	"GET /v1/keys" + secondPage.next() + "&wait=7", "GET /v1/keys" + secondPage.next() + "&prefix=b", "GET /v1/keys" + cursor{prefix: "a", after: "a"}.next(),
}

func TestParse(t *testing.T) {
	for line, want := range accepted {
		if got, err := parseLine(line); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", line, got, err, want)
		}
	}
	for _, line := range refused {
		if got, err := parseLine(line); !errors.Is(err, kv.ErrInvalidArgument) {
			t.Errorf("%s: got %+v, %v", line, got, err)
		}
	}
}

// checkRequest compares an accepted request with what package url makes of it. No part of it may
// be ignored.
func checkRequest(t *testing.T, line string) {
	req, err := parseLine(line)
	if err == errMalformed {
		return
	}
	if err != nil {
		if !errors.Is(err, kv.ErrInvalidArgument) || len(err.Error()) > 1000 {
			t.Errorf("%q: %v", line, err)
		}
		return
	}
	_, target, _ := strings.Cut(line, " ")
	u, _ := url.ParseRequestURI(target)
	path := strings.TrimSuffix("/v1/keys/"+req.key, "/")
	query, err := url.ParseQuery(u.RawQuery)
	has := map[string]bool{"ttl": req.ttl >= time.Second, "if-revision": req.condition != nil, "wait": req.wait != nil,
		"prefix": query.Get("prefix") == req.from.prefix, nextParameter: req.from.revision > 0 && strings.HasPrefix(req.from.after, req.from.prefix)}
	for name, values := range query {
		if len(values) != 1 || !has[name] {
			t.Errorf("%q: %+v lacks %s", line, req, name)
		}
	}
	if n, _ := strconv.ParseInt(query.Get("if-revision"), 10, 64); err != nil || strings.TrimSuffix(u.Path, "/") != path || n != req.condition.GetIfRevision() {
		t.Errorf("%q: got %+v, %v", line, req, err)
	}
}

// checkKey sends a key through a path, a prefix, a cursor and a page.
func checkKey(t *testing.T, key string) {
	if key == "" {
		return
	}
	if req, err := parseLine("PUT /v1/keys/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")); err != nil || req.key != key {
		t.Errorf("the key %q arrives as %q, %v", key, req.key, err)
	}
	prefix := key[:len(key)/2]
	if req, err := parseLine("GET /v1/keys?prefix=" + url.QueryEscape(prefix)); err != nil || req.from.prefix != prefix {
		t.Errorf("the prefix %q arrives as %q, %v", prefix, req.from.prefix, err)
	}

	var text bytes.Buffer
	value := strings.Repeat(key, 5000/len(key)+1) // more than one piece
	p := page{revision: 9, items: []kv.Item{{Key: key, Value: []byte(value), ModRevision: 8}}, more: true}
	p.write(bufio.NewWriter(&text), prefix)
	var got struct {
		Items []struct {
			Key, Value             string
			KeyBase64, ValueBase64 []byte
		}
		Next string
	}
	if err := json.Unmarshal(text.Bytes(), &got); err != nil || len(got.Items) != 1 {
		t.Fatalf("the page with %q is %s: %v", key, &text, err)
	}
	item := got.Items[0]
	if item.Key+string(item.KeyBase64) != key || item.Value+string(item.ValueBase64) != value || (item.Key != "") != utf8.ValidString(key) {
		t.Errorf("the page with %q has %q", key, item)
	}
	if req, err := parseLine("GET /v1/keys" + got.Next); err != nil || req.from != (cursor{prefix, 9, key}) {
		t.Errorf("the page after %q is %+v, %v", key, req.from, err)
	}
	changed := []byte(got.Next)
	changed[len(changed)-8] ^= 0x20
	if req, err := parseLine("GET /v1/keys" + string(changed)); err == nil {
		t.Errorf("the page after %q is %+v if next has another character", key, req.from)
	}
	for _, cut := range []int{1, 2, 3, 4} {
		if req, err := parseLine("GET /v1/keys" + got.Next[:len(got.Next)-cut]); err == nil {
			t.Errorf("the page after %q is %+v if next lacks %d characters", key, req.from, cut)
		}
	}
}

func FuzzRequest(f *testing.F) {
	for line := range accepted {
		f.Add(line)
	}
	for _, line := range refused {
		f.Add(line)
	}
	f.Fuzz(checkRequest)
}

func FuzzKey(f *testing.F) {
	for _, key := range []string{"a", "..", "//", "\xff", "é\u2028\"\\<\x00", "😀a"} {
		f.Add(key)
	}
	f.Fuzz(checkKey)
}

// TestMutatedRequests is a quick, seeded run of both fuzz targets.
func TestMutatedRequests(t *testing.T) {
	lines := slices.Clone(refused)
	for line := range accepted {
		lines = append(lines, line)
	}
	slices.Sort(lines)
	pieces := []string{"", "/", ".", "%", "%2F", "?", "&", "=", ";", "+", "0", "9", "A", "_", "\xff", "é", "😀", "\"", "ttl=1h", "if-revision=1", "wait=1", "prefix="}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 30_000 {
		line := lines[random.IntN(len(lines))]
		for range 1 + random.IntN(3) {
			at := len(line) - random.IntN(len(line)/2+1)
			line = line[:at] + pieces[random.IntN(len(pieces))] + line[min(at+random.IntN(3), len(line)):]
		}
		checkRequest(t, line)
		if i%100 == 0 {
			checkKey(t, line)
		}
	}
}

func TestWritesRefuseHeadersThatTheyWouldIgnore(t *testing.T) {
	u := &url.URL{Path: "/v1/keys/k"}
	for _, name := range []string{"If-Match", "If-None-Match", "If-Unmodified-Since", "Content-Range", "Content-Encoding"} {
		for method, refuses := range map[string]bool{http.MethodPut: true, http.MethodDelete: true, http.MethodGet: false} {
			if _, err := parse(method, u, http.Header{name: {""}}); (err != nil) != refuses {
				t.Errorf("%s with %s: %v", method, name, err)
			}
		}
	}
}
