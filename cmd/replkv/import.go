package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/kv"
)

const ifAbsentHelp = "leave keys alone that exist"

func (a *app) importCommand() *cobra.Command {
	var l loader
	cmd := withClient(patience, &cobra.Command{Use: "import [FILE]", Args: cobra.MaximumNArgs(1),
		Short: "Write the keys from an export",
		Long: `Write the keys from an export, which is read from FILE or stdin. Each line is a JSON object with "key"
or "keyBase64", "value" or "valueBase64", and optionally "ttl" in seconds. Keys with the same "lease"
share a lease with that ID, or with a new one if an unrelated lease has the ID. The keys get new
revisions, and appear in batches.

At a bad line, import stops and names it. Everything before that line is written.`,
		Example: "  replkv import < data.jsonl\n  replkv import data.jsonl --if-absent"},
		func(ctx context.Context, db *cluster, args []string) error {
			in := a.in
			if len(args) == 1 && args[0] != "-" {
				f, err := os.Open(input.File(args[0]))
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			l.db, l.cluster = db, db.origin(ctx)
			return a.load(ctx, "import", &l, readRecords(in))
		})
	cmd.Flags().BoolVar(&l.ifAbsent, "if-absent", false, ifAbsentHelp)
	return cmd
}

// maxLineBytes fits the largest key and value, even if JSON spends six bytes on each of theirs.
const maxLineBytes = 20 << 20

func readRecords(in io.Reader) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		buffered := bufio.NewReaderSize(in, 256<<10)
		in = buffered
		if mark, _ := buffered.Peek(2); string(mark) == "\xff\xfe" || string(mark) == "\xfe\xff" { // as PowerShell redirects it
			in = transform.NewReader(in, unicode.BOMOverride(transform.Nop))
		}
		lines := bufio.NewScanner(in)
		lines.Buffer(make([]byte, 256<<10), maxLineBytes)
		n := int64(1)
		for ; lines.Scan(); n++ {
			text := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte("\uFEFF")))
			if len(text) == 0 {
				continue
			}
			r, err := parseRecord(text)
			if r.line = n; err != nil {
				err = badUsage("line %d: %v", n, err)
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(record{}, badUsage("line %d is longer than %s", n, input.FormatBytes(maxLineBytes)))
		} else if err != nil {
			yield(record{}, fmt.Errorf("line %d: %w", n, err))
		}
	}
}

func parseRecord(text []byte) (r record, err error) {
	switch {
	case text[0] != '{':
		return r, errors.New("it is not a JSON object; each line must be one, as replkv export writes them")
	case !utf8.Valid(text):
		return r, errors.New("it is not UTF-8; other bytes belong in keyBase64 or valueBase64")
	}
	var row struct {
		exported
		Lease json.Number `json:"lease"` // a tool may have rounded it
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	err = d.Decode(&row)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return r, fmt.Errorf("%s cannot be a JSON %s", wrong.Field[strings.LastIndex(wrong.Field, ".")+1:], wrong.Value)
	}
	lease, notLease := strconv.ParseInt(cmp.Or(row.LeaseText, row.Lease.String(), "0"), 10, 64)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return r, errors.New("the object does not end on this line")
	case err != nil:
		return r, err
	case d.InputOffset() < int64(len(text)):
		return r, errors.New("there is more after the object")
	case row.Event != "":
		return r, errors.New("it is an event of watch, not a key")
	case (row.Key == "") == (row.KeyBase64 == ""):
		return r, errors.New("it needs either key or keyBase64")
	case (row.Value == nil) == (row.ValueBase64 == ""):
		return r, errors.New("it needs either value or valueBase64")
	case row.TTL < 0 || row.TTL > int64(kv.MaxLongLeaseTTL/time.Second) || lease < 0 || notLease != nil:
		return r, errors.New("its ttl or lease is out of range")
	}
	r = record{key: row.Key, lease: kv.LeaseID(lease), origin: row.Cluster, ttl: time.Duration(row.TTL) * time.Second}
	if row.Value != nil {
		r.value = []byte(*row.Value)
	}
	if replaced := strings.Count(r.key, "\uFFFD") + bytes.Count(r.value, []byte("\uFFFD")); replaced > 0 &&
		replaced > bytes.Count(text, []byte("\uFFFD"))+bytes.Count(bytes.ToLower(text), []byte(`\ufffd`)) {
		return r, errors.New(`a \u escape is half of a surrogate pair; other bytes than UTF-8 belong in keyBase64 or valueBase64`)
	}
	if row.KeyBase64 != "" {
		key, err := base64.StdEncoding.DecodeString(row.KeyBase64)
		if r.key = string(key); err != nil {
			return r, fmt.Errorf("keyBase64: %w", err)
		}
	}
	if row.ValueBase64 != "" {
		if r.value, err = base64.StdEncoding.DecodeString(row.ValueBase64); err != nil {
			return r, fmt.Errorf("valueBase64: %w", err)
		}
	}
	return r, nil
}
