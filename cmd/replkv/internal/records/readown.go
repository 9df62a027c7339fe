package records

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/kv"
)

// ownEntry parses an entry in the format of replkv export.
func (r *reader) ownEntry() error {
	var text json.RawMessage
	if err := r.json.Decode(&text); err != nil {
		return err
	}
	switch {
	case text[0] != '{':
		return r.notTheFormat("it is not a JSON object")
	case !utf8.Valid(text):
		return cli.BadUsage("it is not UTF-8; other bytes belong in keyBase64 or valueBase64")
	}
	var row imported
	if !r.strict.decode(text, &row) {
		return r.extendedEntry(text)
	}
	record, err := row.record(text)
	if err != nil {
		return cli.BadUsage("%v", err)
	}
	if err := r.admit(&record, keySpace{}); err != nil {
		return err
	}
	return r.emit(record)
}

// strictDecoder decodes one entry after another, and keeps its buffers.
type strictDecoder struct {
	text bytes.Reader
	json *json.Decoder
}

// decode reports false if text, which is valid JSON, has an unknown field or a wrong type.
func (d *strictDecoder) decode(text []byte, row *imported) bool {
	if d.json == nil {
		d.json = json.NewDecoder(&d.text)
		d.json.DisallowUnknownFields()
	}
	d.text.Reset(text)
	return d.json.Decode(row) == nil
}

// extendedEntry parses an entry that has other fields or types than those of an export.
func (r *reader) extendedEntry(text []byte) error {
	var fields jsonFields
	json.Unmarshal(text, &fields) // cannot fail for an object
	lower := fields.lowerCase()
	if err := lower.checkNotForeign(); err != nil {
		return err
	}
	var row imported
	if err := json.Unmarshal(text, &row); err != nil {
		return explainType(err)
	}
	record, err := row.record(text)
	if err != nil {
		return cli.BadUsage("%v", err)
	}
	if err := r.extra.check(fields, fields.except(ownFields...), r.entries+1, record.ttl > 0); err != nil {
		return err
	}
	if err := r.admit(&record, lower.space()); err != nil {
		return err
	}
	return r.emit(record)
}

// checkNotForeign refuses an entry of another store that would be misread in the format replkv. The
// names must be in lower case.
func (o jsonFields) checkNotForeign() error {
	format := o.format()
	_, notBase64 := o.base64("value")
	switch {
	case o.has("kvs"), o.has("header") && !o.has("key"):
		return FormatEtcd.needed()
	case (format == FormatConsul || format == FormatEtcd) && notBase64 == nil:
		return cli.BadUsage(`it looks like an entry of %q, whose values are in base64; give --format %s, or keep only "key" and "value" to store the text as it is`, format.source(), format)
	case o.has("db") && o.has("type") && o.word("ttl") == "0":
		return cli.BadUsage("its ttl is 0, which in Redis means that the key is about to expire; leave out the entry, or write -1 to make the key permanent")
	}
	return nil
}

// explainType words the error for a field with the wrong type, without quoting its text.
func explainType(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return cli.BadUsage("its lease is not a number")
	}
	field := wrong.Field[strings.LastIndex(wrong.Field, ".")+1:]
	if field == "value" {
		return cli.BadUsage(`value cannot be a JSON %s; put its text into a string, as in "value":"42" or "value":"{\"a\":1}". jq does that with: .value |= tojson`, wrong.Value)
	}
	return cli.BadUsage("%s cannot be a JSON %s", field, wrong.Value)
}

// ownFields are those of imported.
var ownFields = []string{"event", "key", "keyBase64", "value", "valueBase64", "revision", "version", "lease", "group",
	"ttl", "leaseText", "cluster", "leaseKind", "wholeTtlMs"}

// noTTL is Redis' TTL of a permanent key.
const noTTL = -1

// imported is a line of an export, after other tools may have changed it.
type imported struct {
	Line
	Lease    json.Number     `json:"lease"` // a tool may have rounded it
	TTL      json.RawMessage `json:"ttl"`
	WholeTTL json.RawMessage `json:"wholeTtlMs"` // a tool may have added ".0" or quotes
	Revision json.RawMessage `json:"revision"`
	Version  json.RawMessage `json:"version"` // not used
}

// parseTTL returns the seconds in a JSON number, or in a string with a number or a duration.
func parseTTL(raw json.RawMessage) (seconds float64, err error) {
	text := cmp.Or(string(raw), "null")
	json.Unmarshal(raw, &text) // it stays as it is unless it is a string
	if text == "null" {
		return 0, nil
	}
	if seconds, err = strconv.ParseFloat(text, 64); err != nil {
		var d time.Duration
		d, err = input.Duration(text)
		seconds = d.Seconds()
	}
	if err != nil || seconds != math.Trunc(seconds) {
		return 0, errors.New(`its ttl is not a whole number of seconds, such as 3600 or "1h"`)
	}
	return seconds, nil
}

// describeLease sets the kind and the whole TTL of r, which has its ttl.
func (row *imported) describeLease(r *Record) error {
	kind := slices.Index(leaseKinds, row.LeaseKind)
	if kind < 0 {
		return errors.New(`its leaseKind is neither "ttl" nor "grant"`)
	}
	var number json.Number
	if row.WholeTTL != nil && json.Unmarshal(row.WholeTTL, &number) != nil {
		return errors.New("its wholeTtlMs is not a number")
	}
	ms, err := cmp.Or(number, "0").Float64()
	if err != nil || ms < 0 || ms > float64(kv.MaxLongLeaseTTL.Milliseconds()) {
		return errors.New("its wholeTtlMs is out of range")
	}
	r.kind = kv.LeaseKind(kind)
	r.wholeTTL = max(kv.MinLeaseTTL, time.Duration(math.Ceil(ms))*time.Millisecond)
	if r.ttl > roundedTTL(r.wholeTTL) { // the line has been edited, and ttl decides when the key ends
		r.wholeTTL = r.ttl
	}
	return nil
}

// record converts the entry that row was decoded from.
func (row *imported) record(text []byte) (r Record, err error) {
	lease, notLease := strconv.ParseInt(cmp.Or(row.LeaseText, row.Lease.String(), "0"), 10, 64)
	ttl, notTTL := parseTTL(row.TTL)
	if ttl == noTTL {
		ttl = 0
		lease = 0
	}
	switch {
	case row.Event != "":
		return r, errors.New("it is an event of watch, not a key")
	case (row.Key == "") == (row.KeyBase64 == ""):
		return r, errors.New("it needs either key or keyBase64")
	case (row.Value == nil) == (row.ValueBase64 == ""):
		return r, errors.New("it needs either value or valueBase64")
	case notTTL != nil:
		return r, notTTL
	case ttl < 0 || ttl > kv.MaxLongLeaseTTL.Seconds():
		return r, errors.New("its ttl is out of range; it must be the seconds that are left, or -1 for a permanent key")
	case lease < 0 || notLease != nil:
		return r, errors.New("its lease is out of range")
	}
	r = Record{Key: row.Key, lease: kv.LeaseID(lease), origin: row.Cluster, ttl: time.Duration(ttl) * time.Second}
	json.Unmarshal(bytes.Trim(row.Revision, `"`), &r.revision) // only keepGroups needs it, and does without
	if err := row.describeLease(&r); err != nil {
		return r, err
	}
	if row.Value != nil {
		r.Value = []byte(*row.Value)
	}
	if replaced := strings.Count(r.Key, "\uFFFD") + bytes.Count(r.Value, []byte("\uFFFD")); replaced > 0 &&
		replaced > bytes.Count(text, []byte("\uFFFD"))+bytes.Count(bytes.ToLower(text), []byte(`\ufffd`)) {
		return r, errors.New(`a \u escape is half of a surrogate pair; other bytes than UTF-8 belong in keyBase64 or valueBase64`)
	}
	if row.KeyBase64 != "" {
		key, err := base64.StdEncoding.DecodeString(row.KeyBase64)
		r.Key = string(key)
		if err != nil {
			return r, fmt.Errorf("keyBase64: %w", err)
		}
	}
	if row.ValueBase64 != "" {
		if r.Value, err = base64.StdEncoding.DecodeString(row.ValueBase64); err != nil {
			return r, fmt.Errorf("valueBase64: %w", err)
		}
	}
	return r, nil
}
