package store

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

func (l *memberLog) raise(want command.OpStatus, format kv.Format, configIndex uint64) {
	l.t.Helper()
	l.op(want, &command.Op{Kind: command.Raise, Format: format, ConfigIndex: configIndex})
}

func TestRaise(t *testing.T) {
	fs := vfs.NewMem()
	l := &memberLog{t: t, s: openMem(t, fs)}
	want := func(format kv.Format, version byte) {
		t.Helper()
		st := l.s.State()
		if b := st.append(nil); st.Format() != format || b[0] != version {
			t.Fatalf("format %d in a row of version %d, want %d and %d", st.Format(), b[0], format, version)
		}
	}
	l.configure("a")
	l.configure("a", "b")
	l.raise(command.Conflict, command.Format2, 1) // b has not confirmed
	l.raise(command.OK, command.Format1, 2)
	want(command.Format1, 1)
	l.raise(command.OK, command.Format2, 2)
	l.raise(command.OK, command.Format1, 2)
	want(command.Format2, 2)
	if err := l.s.Close(); err != nil {
		t.Fatal(err)
	}
	l.s = openMem(t, fs)
	want(command.Format2, 2)

	l.s.opts.OnFatal = nil // the next entry stops the store
	unknown := &command.Op{Kind: command.Raise, Format: command.NewestFormat + 1, ConfigIndex: 2}
	if _, err := l.s.Apply([]Entry{encodeEntry(l.at+1, encodeBatch(command.NoSession, 0, 0, unknown))}); !errors.Is(err, kv.ErrFormatTooNew) {
		t.Errorf("raise to an unknown format: %v", err)
	}
	later := State{raised: command.NewestFormat + 1}
	if _, err := decodeState(append(later.append(nil), "more fields"...)); !errors.Is(err, kv.ErrFormatTooNew) {
		t.Errorf("state row of an unknown format: %v", err)
	}
}

func TestLongLeasesNeedFormat2(t *testing.T) {
	l := &memberLog{t: t, s: openMem(t, vfs.NewMem())}
	l.configure("a")
	session, seq := command.SessionID{1}, uint64(0)
	l.op(command.OK, &command.Op{Kind: command.OpenSession, Session: session})
	try := func(ttl uint64, want command.OpStatus) {
		t.Helper()
		set := kv.SetOp("t", nil)
		set.TTL = time.Duration(ttl) * time.Millisecond
		l.at, seq = l.at+1, seq+1
		res, err := l.s.Apply([]Entry{encodeEntry(l.at, encodeBatch(session, seq, 0,
			&command.Op{Kind: command.Grant, Lease: seq, TTL: ttl},
			&command.Op{Kind: command.Set, Key: []byte("k"), TTL: ttl},
			&command.Op{Kind: command.Txn, Txn: &kv.Txn{Else: []kv.Op{{Kind: kv.OpTxn, Txn: &kv.Txn{Then: []kv.Op{set}}}}}}))})
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range res[0].Batches[0].Ops {
			if r.Status != want {
				t.Errorf("format %d, TTL %d ms, operation %d: status %d, want %d", l.s.State().Format(), ttl, i, r.Status, want)
			}
		}
	}
	try(command.MaxLeaseTTL, command.OK)
	try(command.MaxLeaseTTL+1, command.Invalid)
	l.raise(command.OK, command.Format2, 1)
	try(command.MaxLeaseTTL+1, command.OK)
	try(command.MaxLongLeaseTTL, command.OK)
	try(command.MaxLongLeaseTTL+1, command.Invalid)
}

func TestRemovedIDs(t *testing.T) {
	l := &memberLog{t: t, s: openMem(t, vfs.NewMem())}
	want := func(id string, want bool) {
		t.Helper()
		if got, err := l.s.Removed(id); got != want || err != nil {
			t.Errorf("after entry %d: Removed(%s) = %v, %v", l.at, id, got, err)
		}
	}
	l.configure("a", "b", "c", "d")
	l.configure("a", "c", "d")
	want("b", false) // format 1 has no such row
	l.raise(command.OK, command.Format2, 2)
	l.configure("a")
	want("a", false)
	want("c", true)
	l.configure("a", "c")
	want("c", false)
	if err := l.s.Bootstrap([]byte("c"), []Ref{{ID: "a", Voter: true}}); err != nil {
		t.Fatal(err)
	}
	want("d", true)
}
