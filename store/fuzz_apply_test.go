package store

import (
	"bytes"
	"errors"
	"io"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// openFuzz opens a store. This may fail, depending on the fuzzer's input.
func openFuzz(t *testing.T, fs vfs.FS) (*Store, error) {
	s, err := Open("state", Options{FS: fs, MemTableBytes: 64 << 10, CacheBytes: 512 << 10})
	if err == nil {
		t.Cleanup(func() { s.Close() })
	}
	return s, err
}

// fuzzEntries turns hostile bytes into entries. Each part between separators becomes an envelope, a
// batch, or operations in one of the open session's batches.
func fuzzEntries(in []byte) []Entry {
	entries := []Entry{
		openSessionEntry(1),
		encodeEntry(2, encodeBatch(testSession, 1, 0, grantOp(7), setOp("a", "1"), leasedOp("b", 7))),
		{Index: 3, Term: 1, Kind: Configuration, Data: []byte("c"), Refs: []Ref{{"m", true}}},
	}
	seq := uint64(1)
	for _, part := range bytes.Split(in, fuzzSeparator) {
		if len(part) == 0 {
			continue
		}
		how, body := part[0], part[1:]
		last := entries[len(entries)-1]
		e := Entry{Index: last.Index + 1 + uint64(how>>4&1), Term: last.Term + uint64(how>>5)}
		switch how % 5 {
		case 0:
			e.Data = body
		case 1:
			e.Data = command.AppendEnvelope(nil, command.Envelope{TimeMillis: uint64(len(body)), Batches: [][]byte{body}})
		case 2:
			e.Kind, e.Data, e.Refs = Configuration, body, []Ref{{"m", true}, {string(body), false}}
		default:
			session, n := testSession, 1+int(how>>3&1)
			if how%5 == 4 {
				session = command.NoSession
			} else {
				seq++
			}
			b := append(command.AppendBatchHeader(nil, session, seq, seq-1, n), body...)
			e.Data = command.AppendEnvelope(nil, command.Envelope{TimeMillis: 1 << 20 * uint64(how), Batches: [][]byte{b}})
		}
		entries = append(entries, e)
	}
	return entries
}

var fuzzSeparator = []byte("\xfe\xfd")

// FuzzApply applies hostile entries. Apply must not panic. Two members that group the entries
// differently must return the same results and have the same chain and data, or stop at the same
// entry.
func FuzzApply(f *testing.F) {
	for _, op := range []*command.Op{
		setOp("k", "v"), grantOp(9), leasedOp("k", 7), {Kind: command.Set, Key: []byte("a"), Value: []byte("2"), Conditional: true, IfRevision: 2},
		{Kind: command.Set, Key: []byte("k"), ReturnPrev: true, KeepLease: true, Lease: 9},
		{Kind: command.Set, Key: []byte("a"), TTL: 1000},
		{Kind: command.Delete, Key: []byte("a"), ReturnPrev: true}, {Kind: command.DeleteRange, Open: true, Key: []byte("a"), ReturnPrev: true},
		{Kind: command.Revoke, Lease: 7}, {Kind: command.Renew, Lease: 7, TTL: 1000, Generation: 2, Term: 1}, {Kind: command.Epoch},
		{Kind: command.Compact, Revision: 2},
		{Kind: command.Admit, Member: []byte("n"), Incarnation: [16]byte{1}, Fresh: true},
		{Kind: command.OpenSession, Session: testSession, Member: []byte("m"), Ordinal: 2, Starts: testStarts},
		{Kind: command.Txn, Txn: &kv.Txn{If: []kv.Compare{kv.Exists("a"), kv.Unchanged(kv.Prefix("x"), 2)},
			Then: []kv.Op{kv.SetOp("c", []byte("3")), kv.GetOp(kv.All()), kv.DeleteOp(kv.Prefix("b"))}}},
	} {
		body := command.AppendOp(nil, op)
		for _, how := range []byte{3, 4, 8} {
			f.Add(append([]byte{how}, body...), uint8(2))
			f.Add(bytes.Join([][]byte{append([]byte{3}, body...), append([]byte{3}, command.AppendOp(nil, setOp("a", "4"))...), append([]byte{how}, body...)}, fuzzSeparator), uint8(3))
		}
		f.Add(append([]byte{0}, command.AppendEnvelope(nil, command.Envelope{Batches: [][]byte{encodeBatch(testSession, 2, 1, op)}})...), uint8(1))
		f.Add(append([]byte{1}, encodeBatch(testSession, 2, 1, op)...), uint8(5))
	}
	raise := command.AppendOp([]byte{4}, &command.Op{Kind: command.Raise, Format: command.Format2, ConfigIndex: 3})
	for _, op := range []*command.Op{addOp("a", -7), addOp("b", 1), {Kind: command.Add, Key: []byte("c"), Delta: 1, TTL: 1000},
		{Kind: command.Txn, Txn: &kv.Txn{Then: []kv.Op{kv.AddOp("c", 1), kv.AddOp("a", math.MaxInt64)}}}} {
		add := command.AppendOp([]byte{3}, op)
		f.Add(bytes.Join([][]byte{add, raise, add, add}, fuzzSeparator), uint8(3))
	}
	f.Fuzz(func(t *testing.T, in []byte, group uint8) {
		if len(in) > 4<<10 {
			return // longer inputs do not test anything new
		}
		entries := fuzzEntries(in)
		one, oneErr := applyGroups(t, entries, 1)
		many, manyErr := applyGroups(t, entries, 1+int(group%8))
		if (oneErr == nil) != (manyErr == nil) {
			t.Fatalf("one by one: %v, in groups of %d: %v", oneErr, 1+group%8, manyErr)
		}
		if oneErr != nil {
			checkError(t, oneErr)
			checkError(t, manyErr)
			return
		}
		if one.state != many.state || one.sum != many.sum || one.answers != many.answers {
			t.Fatalf("one by one:\n%+v\nin groups of %d:\n%+v", one, 1+group%8, many)
		}
	})
}

// applied is a member's state and results after all entries.
type applied struct {
	state   State
	sum     [32]byte
	answers string
}

func applyGroups(t *testing.T, entries []Entry, n int) (out applied, err error) {
	s, err := openFuzz(t, vfs.NewMem())
	if err != nil {
		t.Fatal(err)
	}
	var answers []byte
	for len(entries) > 0 {
		k := min(n, len(entries))
		results, err := s.Apply(entries[:k])
		if err != nil {
			return out, err
		}
		for _, r := range results {
			for _, b := range r.Batches {
				answers = command.AppendResult(answers, b)
			}
		}
		entries = entries[k:]
	}
	out.state, out.answers = s.State(), string(answers)
	if out.state.Revision >= out.state.Compacted {
		out.sum, _, err = s.HashAt(0)
	}
	return out, err
}

// FuzzForeignRow puts a hostile row into one of the spaces. The store must either work normally or
// reject the row, whether in Open, in Install or when the row is read.
func FuzzForeignRow(f *testing.F) {
	lease := (&Lease{Generation: 3, TTL: 60e9, Remaining: 1e9}).append(nil)
	for _, k := range [][]byte{row.StateKey, row.ConfigKey, row.IndexedKey, row.SessionKey(goldenSession), row.ResultKey(goldenSession, 2), row.LeaseKey(7), row.HeldKey(7, "a"),
		row.MemberKey("m"), row.NumberKey(row.SpaceTime, 2), row.DeletedKey(2, "a"), row.NumberKey(row.SpaceSegment, 2), row.AppendUserKey(nil, "a"), row.AppendChangeKey(nil, 3, "a")} {
		f.Add(k, lease)
	}
	f.Add(row.AppendChangeKey(nil, 9, "a"), (&row.Version{Mod: 9, Create: 9, Number: 1}).Append(nil))
	f.Add([]byte{row.SpaceLease}, lease)
	f.Add([]byte{row.SpaceHeld}, []byte{})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if len(key) == 0 || len(key) > 4<<10 {
			return
		}
		fs := vfs.NewMem()
		s, err := openFuzz(t, fs)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Apply(fuzzEntries(nil)); err != nil {
			t.Fatal(err)
		}
		if err := s.eng.Load().DB.Set(key, value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Flush(); err != nil { // Flush reads the state to return the durable index
			checkError(t, err)
		}
		if c, err := s.Checkpoint(); err != nil {
			checkError(t, err)
		} else {
			b, err := io.ReadAll(c.Reader([16]byte{}))
			if err = errors.Join(err, c.Close()); err != nil {
				t.Fatal(err)
			}
			receiveFuzzed(t, b, nil)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = openFuzz(t, fs); err != nil {
			checkError(t, err)
			return
		}
		_, _, _ = s.HashAt(0)
		_, _ = readChanges(s, ChangesQuery{After: 1, Want: every})
		next := s.State().Index + 1
		if _, err := s.Apply([]Entry{encodeEntry(next, encodeBatch(testSession, 2, 1, leasedOp("c", 7), &command.Op{Kind: command.Revoke, Lease: 7}))}); err != nil {
			checkError(t, err)
		}
	})
}
