package format0

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

type row struct{ key, value string }

func dataKey(key string, revision uint64) string {
	return "\x10" + key + "\x00" + string(binary.BigEndian.AppendUint64(nil, ^revision)) + "\x09"
}

const (
	zeros = "\x00\x00\x00\x00\x00\x00\x00"
	id16  = "0123456789abcdef"
)

var stateRows = []row{
	{"\x03" + id16 + "\x00", "\x01\x04\x05\x06m"},
	{"\x03" + id16 + zeros + "\x05\x00", "result"},
	{"\x04" + zeros + "\x03\x00\x00\x00\x00\x00", "\x01\x07"},
	{"\x05" + zeros + "\x01\x00", "\x02\x01\x09\x08\x01\x01\x00"},
	{"\x06" + zeros + "\x01k\x00", ""},
	{"\x07m\x00", "\x01\x01" + id16 + "bootboot\x01\x02\x03"},
	{dataKey("k", 2), "\x00\x00v"},
	{dataKey("k", 3), "\x06\x00\x02\x02\x01v"},
	{dataKey("k", 4), "\x01\x00"},
}

var logRows = []row{
	{"F", "RKVRLOG\x00\x00\x01"},
	{"L" + zeros + "\x01", "\x01\x00" + zeros + "\x02" + zeros + "\x00" + zeros + "\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x04edata"},
	{"SCurrentTerm", "\x01" + zeros + "\x02"},
}

func write(t *testing.T, c *pebble.Comparer, rows []row) disk.FS {
	t.Helper()
	fs := disk.NewMem()
	db, err := pebble.Open("db", &pebble.Options{FS: fs, Comparer: c, Logger: &engine{}})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		err = errors.Join(err, db.Set([]byte(r.key), []byte(r.value), pebble.NoSync))
	}
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return fs
}

func ignore[T any](T) error { return nil }

func readChanges(s *State, compacted uint64) (out []Change, err error) {
	err = s.Changes(compacted, 10, func(c Change, _ bool) error {
		c.Value = slices.Clone(c.Value)
		out = append(out, c)
		return nil
	})
	return out, err
}

func readState(t *testing.T, rows []row) error {
	s, err := OpenState(write(t, comparer, rows), "db")
	if err != nil {
		return err
	}
	_, err = readChanges(s, 0)
	return errors.Join(err, s.Members(ignore), s.Sessions(ignore), s.Leases(ignore), s.RuleRows(func(_, _ []byte) error { return nil }), s.Close())
}

func readLog(t *testing.T, rows []row) error {
	rows = slices.Clone(rows)
	for i, r := range rows {
		rows[i].value += string(binary.BigEndian.AppendUint32(nil, crc32.Checksum([]byte(r.key+r.value), castagnoli)))
	}
	l, err := OpenLog(write(t, pebble.DefaultComparer, rows), "db")
	if l == nil {
		return err
	}
	_, err = l.Entry(l.Last)
	return errors.Join(err, l.Stable(func(string, []byte) error { return nil }), l.Close())
}

// TestDamagedRows shortens, extends and changes each key and value. A reader may only fail with
// ErrCorrupt, and not by way of a panic that it has recovered from.
func TestDamagedRows(t *testing.T) {
	sweep.Heavy(t)
	rng := rand.New(rand.NewPCG(1, 1))
	damage := func(s string) (out []string) {
		for i := range len(s) {
			out = append(out, s[:i], s[:i]+string([]byte{byte(rng.IntN(256))})+s[i+1:])
		}
		return append(out, s+"\xff")
	}
	for name, c := range map[string]struct {
		rows []row
		read func(*testing.T, []row) error
	}{"state": {stateRows, readState}, "log": {logRows, readLog}} {
		if err := c.read(t, c.rows); err != nil {
			t.Fatalf("reading the undamaged %s rows failed: %v", name, err)
		}
		for i, r := range c.rows {
			var variants []row
			for _, key := range damage(r.key)[1:] { // Pebble cannot store the empty key
				variants = append(variants, row{key, r.value})
			}
			for _, value := range damage(r.value) {
				variants = append(variants, row{r.key, value})
			}
			refused := 0
			for _, v := range variants {
				err := c.read(t, slices.Concat(c.rows[:i], []row{v}, c.rows[i+1:]))
				if err == nil {
					continue
				}
				if refused++; !errors.Is(err, kv.ErrCorrupt) || strings.Contains(err.Error(), "runtime error") {
					t.Errorf("%s, row %x = %x: %v", name, v.key, v.value, err)
				}
			}
			if refused == 0 {
				t.Errorf("%s: no damage to row %x was detected", name, r.key)
			}
		}
	}
}

// TestInterruptedRemoval reads a key whose compacted history has been removed only in part.
func TestInterruptedRemoval(t *testing.T) {
	s, err := OpenState(write(t, comparer, []row{
		{dataKey("gone", 1), "\x00\x00v"}, {dataKey("gone", 4), "\x01\x00"},
		{dataKey("k", 2), "\x00\x00v"}, {dataKey("k", 6), "\x02\x00\x05\x02v"}, {dataKey("k", 7), "\x00\x00v"}, {dataKey("k", 8), "\x00\x00v"},
	}), "db")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	got, err := readChanges(s, 7)
	want := []Change{{Key: []byte("k"), Value: []byte("v"), Revision: 7, Create: 5, Version: 3}, {Key: []byte("k"), Value: []byte("v"), Revision: 8, Create: 5, Version: 4}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
