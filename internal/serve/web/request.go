package web

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/kv"
)

// This file parses paths and parameters.

type op int

const (
	opGet op = iota
	opPut
	opDelete
	opList
)

// parameters are those that each operation takes.
var parameters = [...][]string{opGet: nil, opPut: {"if-revision", "ttl"}, opDelete: {"if-revision"}, opList: {"prefix", "wait", nextParameter}}

// notForWrites are the headers that would change the meaning of a write if they were supported.
var notForWrites = []string{"If-Match", "If-None-Match", "If-Unmodified-Since", "Content-Range", "Content-Encoding"}

// request is a valid request, without its body.
type request struct {
	op        op
	key       string
	condition *replkvv1.Condition // nil if there is none
	ttl       time.Duration
	from      cursor
	wait      *kv.Revision // nil unless the list waits for a change after this revision
}

func parse(method string, u *url.URL, header http.Header) (req request, err error) {
	if req.op, req.key, err = route(method, u); err != nil {
		return req, err
	}
	for _, name := range notForWrites {
		if (req.op == opPut || req.op == opDelete) && header[name] != nil {
			return req, invalid("a write does not support the header %s: the body is the whole value, and a condition is ?if-revision=N", name)
		}
	}
	if u.RawQuery == "" {
		return req, nil
	}
	var seen []string
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		name, escaped, hasValue := strings.Cut(pair, "=")
		value, err := url.QueryUnescape(escaped)
		switch {
		case !slices.Contains(parameters[req.op], name):
			return req, invalid("unknown parameter %.64q: %s", name, usage[req.op])
		case slices.Contains(seen, name):
			return req, invalid("the parameter %s is repeated", name)
		case !hasValue || err != nil || strings.Contains(escaped, ";"): // some proxies take ";" for "&"
			return req, invalid("the parameter %s is malformed: write %[1]s=VALUE, and percent-encode the value", name)
		}
		if err := req.set(name, value); err != nil {
			return req, err
		}
		seen = append(seen, name)
	}
	if slices.Contains(seen, nextParameter) && len(seen) > 1 {
		return req, errNext
	}
	return req, nil
}

var usage = [...]string{
	opGet:    "reading a key takes none; write a ? in a key as %3F",
	opPut:    "PUT takes ttl and if-revision",
	opDelete: "DELETE takes if-revision",
	opList:   "a list takes prefix and wait",
}

func route(method string, u *url.URL) (_ op, key string, _ error) {
	sent := u.EscapedPath()
	if decoded, err := url.PathUnescape(u.RawPath); err == nil && decoded == u.Path {
		sent = u.RawPath // EscapedPath ignores it if it has a character that needs escaping
	}
	if isAmbiguous(sent) {
		return 0, "", invalid(`proxies and routers change a path with "//", "/./" or "/../": write the slashes of such a key as %%2F, and its dots as %%2E`)
	}
	sent = strings.TrimPrefix(sent, "/") // http.StripPrefix may have taken the slash
	if sent == "v1/keys" && method == http.MethodGet {
		return opList, "", nil
	}
	escaped, isKey := strings.CutPrefix(sent, "v1/keys/")
	key, err := url.PathUnescape(escaped)
	if !isKey || err != nil || key == "" {
		return 0, "", invalid("use /v1/keys/KEY, or GET /v1/keys?prefix=PREFIX") // not 404, which means that a key is missing
	}
	switch method {
	case http.MethodGet, http.MethodHead:
		return opGet, key, nil
	case http.MethodPut:
		return opPut, key, nil
	case http.MethodDelete:
		return opDelete, key, nil
	}
	return 0, "", invalid("a key takes GET, HEAD, PUT and DELETE, but not %.16q", method)
}

func isAmbiguous(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if segment == "." || segment == ".." {
			return true
		}
	}
	return strings.Contains(path, "//")
}

// set takes the value of a parameter.
func (req *request) set(name, value string) (err error) {
	switch name {
	case "prefix":
		req.from.prefix = value
	case nextParameter:
		req.from, err = parseCursor(value)
	case "ttl":
		req.ttl, err = parseTTL(value)
	case "wait":
		req.wait = new(kv.Revision)
		*req.wait, err = parseRevision(name, value)
	case "if-revision":
		var rev kv.Revision
		rev, err = parseRevision(name, value)
		req.condition = &replkvv1.Condition{IfRevision: int64(rev)}
	}
	return err
}

func parseRevision(name, value string) (kv.Revision, error) {
	n, err := strconv.ParseUint(value, 10, 63)
	if err != nil {
		return 0, invalid("%s=%.64q is not a revision", name, value)
	}
	return kv.Revision(n), nil
}

// maxTTLText keeps the parser from computing with huge numbers.
const maxTTLText = 64

func parseTTL(value string) (time.Duration, error) {
	if len(value) > maxTTLText {
		return 0, invalid("ttl has more than %d characters", maxTTLText)
	}
	ttl, err := input.Duration(value)
	switch {
	case err != nil:
		return 0, invalid("ttl=%q: %v", value, err)
	case ttl < kv.MinLeaseTTL: // 0 would mean that the key never expires
		return 0, invalid("ttl=%q is less than %v; for a key that does not expire, leave ttl out", value, kv.MinLeaseTTL)
	}
	return ttl, nil
}

// cursor is where a page of a list begins.
type cursor struct {
	prefix   string
	revision kv.Revision // 0 for the first page
	after    string      // the last key of the previous page, which begins with prefix
}

// nextParameter carries a cursor. It is no part of the API, but the next request may reach a member of another release.
const nextParameter = "page"

var errNext = invalid("append the field next of the previous page to /v1/keys, and change or add nothing")

// next returns the query for the page.
func (c cursor) next() string {
	raw := binary.AppendUvarint(nil, uint64(c.revision))
	raw = binary.AppendUvarint(raw, uint64(len(c.prefix)))
	raw = append(raw, c.after...)
	raw = binary.BigEndian.AppendUint32(raw, crc32.ChecksumIEEE(raw)) // a damaged cursor would skip or repeat keys
	return "?" + nextParameter + "=" + base64.RawURLEncoding.EncodeToString(raw)
}

func parseCursor(value string) (cursor, error) {
	raw, err := base64.RawURLEncoding.DecodeString(value)
	end := len(raw) - crc32.Size
	if err != nil || end < 0 || binary.BigEndian.Uint32(raw[end:]) != crc32.ChecksumIEEE(raw[:end]) {
		return cursor{}, errNext
	}
	raw = raw[:end]
	var numbers [2]uint64
	for i := range numbers {
		var n int
		if numbers[i], n = binary.Uvarint(raw); n <= 0 {
			return cursor{}, errNext
		}
		raw = raw[n:]
	}
	revision, prefix := numbers[0], numbers[1]
	if revision == 0 || revision > math.MaxInt64 || prefix > uint64(len(raw)) {
		return cursor{}, errNext
	}
	return cursor{prefix: string(raw[:prefix]), revision: kv.Revision(revision), after: string(raw)}, nil
}

// keys returns the keys of this page and the following ones.
func (c cursor) keys() kv.Range {
	if c.revision == 0 {
		return kv.Prefix(c.prefix)
	}
	return kv.Prefix(c.prefix).After(c.after)
}
