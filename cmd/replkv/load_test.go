package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestRecords(t *testing.T) {
	const good = `{"key":"ä","value":"\ufffd"}` + "\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(good + good)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		good + strings.TrimSpace(good):                            "",
		"\uFEFF" + good + "\r\n  " + good + "\n":                  "",
		utf16:                                                     "",
		good + "\n" + `{"key":"a"}`:                               "line 3: it needs either value",
		good + `{"key":"a","keyBase64":"YQ==","value":""}`:        "line 2: it needs either key",
		good + `{"key":"a","value":"x`:                            "line 2: the object does not end",
		good + `[{"key":"a","value":""}]`:                         "line 2: it is not a JSON object",
		good + `{"key":"a","value":""}{"key":"b","value":""}`:     "line 2: there is more",
		good + `{"key":"a","value":{"b":1}}`:                      "line 2: value cannot be a JSON object",
		good + `{"key":"a","vaule":""}`:                           "line 2: it needs either value",
		good + `{"key":"a","value":{"n":1}}`:                      `line 2: value cannot be a JSON object; put its text into a string, as in "value":"42"`,
		good + `{"key":"a","value":"","ttl":"soon"}`:              `line 2: its ttl is not a whole number of seconds, such as 3600 or "1h"`,
		"[\n" + good + "{}]":                                      "line 3: a comma or the end of the array is missing",
		"[" + good + ",\n7]":                                      "line 3: it is not a JSON object",
		"[" + good + ",]":                                         "line 2: invalid character ']'",
		"[" + good:                                                "line 2: the array does not end",
		"[" + good + "]\n" + good:                                 "line 3: there is more after the array",
		good + `{"key":"a","value":"","ttl":1.5}`:                 "line 2: its ttl is not a whole number",
		good + `{"key":"a","value":"\ud800"}`:                     "line 2: a \\u escape",
		good + "{\"key\":\"\xe4\",\"value\":\"\"}":                "line 2: it is not UTF-8",
		good + `{"key":"a","valueBase64":"*"}`:                    "line 2: valueBase64",
		good + `{"key":"a","value":"","ttl":9223372036854775807}`: "line 2: its ttl",
		good + `{"event":"put","key":"a","value":""}`:             "line 2: it is an event",
	} {
		n, got := 0, ""
		for r, err := range readRecords(strings.NewReader(text), io.Discard) {
			if n++; err != nil {
				got = err.Error()
			} else if r.key != "ä" || string(r.value) != "\uFFFD" {
				t.Errorf("%q: read %q and %q", text, r.key, r.value)
			}
		}
		if n != 2 || !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q: %d records and the error %q, want %q", text, n, got, want)
		}
	}
}

func TestImportNamesExtraFieldsOnce(t *testing.T) {
	const text = `{"key":"a","value":"","revision":"2","version":"x","ttl":"60"}
{"owner":{"id":1},"Key":"b","value":"","ttl":60}
{"key":"c","value":"","ttl":60,"owner":2,"expires":1}`
	var keys, notes strings.Builder
	for r, err := range readRecords(strings.NewReader(text), &notes) {
		if keys.WriteString(r.key); err != nil || r.ttl != time.Minute {
			t.Errorf("%+v, %v", r, err)
		}
	}
	const want = `replkv: ignoring the field "owner", first seen on line 2
replkv: ignoring the field "expires", first seen on line 3
`
	if keys.String() != "abc" || notes.String() != want {
		t.Errorf("keys %q, notes %q", &keys, &notes)
	}
}

// revoking ends a lease just before the first write.
type revoking struct {
	*replkv.DB
	lease kv.LeaseID
}

func (r revoking) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	r.Revoke(ctx, r.lease) // fails from the second time on
	return r.DB.Txn(ctx, t)
}

func TestLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		load := func(text string) (loadCounts, error) {
			l := &loader{db: revoking{db, 5}}
			err := (&app{out: io.Discard, err: io.Discard}).load(t.Context(), "import", l, readRecords(strings.NewReader(text), io.Discard))
			return l.counts, err
		}
		var text strings.Builder
		for i := range 3000 {
			fmt.Fprintf(&text, `{"key":"k%d","value":"","lease":%d,"ttl":60}`+"\n", i, []int{5, 6, 0}[min(i%1000, 2)])
		}
		if counts, err := load(text.String()); err != nil || counts != (loadCounts{Written: 2997, Expired: 3}) {
			t.Errorf("got %+v and the error %v", counts, err)
		}
		time.Sleep(65 * time.Second)
		for item := range db.Scan(t.Context(), kv.All()) {
			t.Fatalf("%s has outlived its ttl", item.Key)
		}

		first := `{"key":"a","value":""}` + "\n\n"
		for bad, want := range map[string]string{
			`{"key":"b","value":"","lease":9}`: "line 3: its lease does not exist",
			"{":                                "line 3: the object does not end",
			`{"key":"b","value":"` + strings.Repeat("x", 1<<20+1) + `"}`: "line 3: ",
		} {
			counts, err := load(first + bad)
			if code, _ := explain(err); code != exitUnknown || counts.Written != 1 || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got %+v and the error %v, want %q", counts, err, want)
			}
		}
		if _, err := load(`{"key":"b","value":"","lease":9}`); err == nil || errors.As(err, new(partial)) || !strings.Contains(err.Error(), "line 1: its lease does not exist") {
			t.Errorf("a lease without a ttl: %v", err)
		}
	})
}

func TestImportAvoidsUnrelatedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = 1<<62 + 1
		db := replkvtest.Open(t)
		if _, err := db.Grant(t.Context(), time.Minute, kv.WithLeaseID(id)); err != nil {
			t.Fatal(err)
		}
		for key, origin := range map[string]string{"own": "here", "foreign": "elsewhere", "unknown": ""} {
			text := fmt.Sprintf(`{"key":%q,"value":"","lease":4.611686018427388e+18,"leaseText":"%d","ttl":3600,"cluster":%q}`, key, id, origin)
			err := (&app{out: io.Discard, err: io.Discard}).load(t.Context(), "import", &loader{db: db, cluster: "here"}, readRecords(strings.NewReader(text), io.Discard))
			item, getErr := db.Get(t.Context(), key)
			if err := errors.Join(err, getErr); err != nil || item.Lease == 0 || (item.Lease == id) != (key == "own") {
				t.Errorf("%s has lease %d: %v", key, item.Lease, err)
			}
		}
	})
}
