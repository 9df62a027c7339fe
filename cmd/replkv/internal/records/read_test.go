package records

import (
	"io"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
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
			} else if r.Key != "ä" || string(r.Value) != "\uFFFD" {
				t.Errorf("%q: read %q and %q", text, r.Key, r.Value)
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
		if keys.WriteString(r.Key); err != nil || r.ttl != time.Minute {
			t.Errorf("record = %v with ttl %v, %v; want a ttl of 1m", r, r.ttl, err)
		}
	}
	const want = `replkv: ignoring the field "owner", first seen on line 2
replkv: ignoring the field "expires", first seen on line 3
`
	if keys.String() != "abc" || notes.String() != want {
		t.Errorf("keys %q, notes %q", &keys, &notes)
	}
}
