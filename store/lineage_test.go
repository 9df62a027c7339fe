package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

var testLineage = [16]byte{7}

// named returns a store of format 3 with a lineage, the members a and b, and the session {1}.
func named(t *testing.T, fs vfs.FS) *memberLog {
	l := &memberLog{t: t, s: openMem(t, fs)}
	l.configure("a", "b")
	name := &command.Op{Kind: command.Name, Lineage: testLineage}
	l.op(command.Invalid, name)
	l.raise(command.OK, command.Format3, 1)
	l.op(command.Invalid, &command.Op{Kind: command.Name})
	l.op(command.OK, name)
	l.op(command.OK, &command.Op{Kind: command.OpenSession, Session: command.SessionID{1}})
	return l
}

func TestLineageLastsUntilBootstrap(t *testing.T) {
	fs := vfs.NewMem()
	l := named(t, fs)
	l.op(command.Conflict, &command.Op{Kind: command.Name, Lineage: [16]byte{8}})
	if err := l.s.Close(); err != nil {
		t.Fatal(err)
	}
	s := openMem(t, fs)
	if got := s.State().Lineage(); got != testLineage {
		t.Fatalf("lineage after reopening = %x, want %x", got, testLineage)
	}
	if err := s.Bootstrap([]byte("c"), []Ref{{"a", true}}); err != nil {
		t.Fatal(err)
	}
	if mark, err := s.Landmark(); s.State().Lineage() != [16]byte{} || s.State().Format() != command.Format3 || mark != nil || err != nil {
		t.Errorf("after Bootstrap: state = %+v, Landmark = %x, %v, want format 3, no lineage and no landmark",
			s.State(), mark, err)
	}
}

func TestContains(t *testing.T) {
	type write struct {
		term  uint64
		value string
	}
	history := func(writes ...write) *Store {
		l := named(t, vfs.NewMem())
		for i, w := range writes {
			l.at++
			e := encodeEntry(l.at, encodeBatch(command.SessionID{1}, uint64(i+1), 0, &command.Op{Kind: command.Set, Key: []byte("k"), Value: []byte(w.value)}))
			e.Term = w.term
			if _, err := l.s.Apply([]Entry{e}); err != nil {
				t.Fatal(err)
			}
		}
		return l.s
	}
	a, b := write{2, "a"}, write{2, "b"}
	mark, err := history(a, b).Landmark()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		writes []write
		want   error
	}{
		"the same":                  {[]write{a, b}, nil},
		"more in that term":         {[]write{a, b, {2, "c"}}, nil},
		"more terms":                {[]write{a, b, {3, "c"}, {9, "d"}}, nil},
		"fewer":                     {[]write{a}, kv.ErrFutureRevision},
		"the term ended earlier":    {[]write{a, {3, "c"}, {3, "d"}}, kv.ErrFutureRevision},
		"the term was used again":   {[]write{{2, "x"}, b, {2, "c"}}, kv.ErrFutureRevision},
		"the term was skipped":      {[]write{{3, "a"}, {3, "b"}, {3, "c"}}, kv.ErrFutureRevision},
		"the term is forgotten":     {[]write{a, b, {2 + keptTerms, "c"}}, kv.ErrCompacted},
		"the term is nearly so old": {[]write{a, b, {1 + keptTerms, "c"}}, nil},
	} {
		if err := history(c.writes...).Contains(mark); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	if err := history().Contains(mark[:5]); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Error(err)
	}
}

func TestOnlyBarredMembersAreRemembered(t *testing.T) {
	l := named(t, vfs.NewMem())
	want := func(index uint64, removed bool) {
		t.Helper()
		at, err := l.s.RemovedAt("b")
		is, isErr := l.s.Removed("b")
		if at != index || is != removed || errors.Join(err, isErr) != nil {
			t.Fatalf("got %d and %v, want %d and %v: %v", at, is, index, removed, errors.Join(err, isErr))
		}
	}
	bar := &command.Op{Kind: command.Bar, Member: []byte("b")}
	l.configure("a")
	l.op(command.Invalid, bar)
	want(0, false)
	l.configure("a", "b")
	l.op(command.OK, bar)
	barred := l.at
	l.configure("a")
	want(barred, true)
	l.configure("a", "b")
	want(barred, false)
}
