package store

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/row"
)

// oldBackup returns a backup of format 0.
func oldBackup(t *testing.T) []byte {
	t.Helper()
	z, err := zip.OpenReader("../tests/compat/testdata/format0/backup.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	b, err := fs.ReadFile(z, "backup")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func convertedStore(t *testing.T) *Store {
	t.Helper()
	s, _, err := Restore("state", Options{FS: vfs.NewMem(), SmallPieces: true}, bytes.NewReader(oldBackup(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// nextEntry returns an entry for s with one batch. If marked is true, the entry ends the old rules.
func nextEntry(s *Store, marked bool, batch []byte) []Entry {
	st := s.State()
	env := command.Envelope{TimeMillis: st.TimeMillis + 2*sessionExpiry, Batches: [][]byte{batch}, EndsFormat0: marked}
	return []Entry{{Index: st.Index + 1, Term: st.Term, Data: command.AppendEnvelope(nil, env)}}
}

func applyNext(t *testing.T, s *Store, marked bool, batch []byte) *command.BatchResult {
	t.Helper()
	res, err := s.Apply(nextEntry(s, marked, batch))
	if err != nil {
		t.Fatal(err)
	}
	return res[0].Batches[0]
}

func opening(id command.SessionID) []byte {
	return command.Alone(&command.Op{Kind: command.OpenSession, Session: id})
}

var epochBatch = command.Alone(&command.Op{Kind: command.Epoch, Member: []byte("m")})

func TestOldRulesEnd(t *testing.T) {
	s, id := convertedStore(t), command.SessionID{1}
	either := &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: []kv.Op{
		kv.TxnOp(kv.Txn{Then: []kv.Op{kv.SetOp("a", nil)}, Else: []kv.Op{kv.DeleteOp(kv.Key("a"))}})}}}
	write := encodeBatch(id, 1, 0, &command.Op{Kind: command.Set, Key: []byte("once")}, either)
	applyNext(t, s, false, opening(id))
	if res := applyNext(t, s, false, write); res.Status != command.Applied || res.Ops[1].Status != command.Invalid {
		t.Fatalf("by the old rules, the session must not expire, and the transaction is invalid: %+v", res)
	}
	revision := s.State().Revision
	applyNext(t, s, false, write)
	if res := applyNext(t, s, true, write); res.Status != command.UnknownSession || s.State().Revision != revision {
		t.Fatalf("a retry has status %d, and the revision went from %d to %d", res.Status, revision, s.State().Revision)
	}
	if st := s.State(); st.Format0Rules() || st.Format() != command.Format2 {
		t.Fatalf("after the mark: %+v", st)
	}
	var err error
	for k := range row.Keys(s.eng.Load().DB, []byte{row.SpaceOldRules}, []byte{row.SpaceOldRules + 1}, &err) {
		t.Fatalf("row %x is left over", k)
	}

	// A second mark must not end sessions again.
	st := s.State()
	env := command.Envelope{Batches: [][]byte{opening(id)}, EndsFormat0: true}
	first := command.AppendEnvelope(nil, env)
	env.Batches = [][]byte{write}
	res, err := s.Apply([]Entry{{Index: st.Index + 1, Term: st.Term, Data: first}, {Index: st.Index + 2, Term: st.Term, Data: command.AppendEnvelope(nil, env)}})
	if err != nil || res[1].Batches[0].Status != command.Applied || res[1].Batches[0].Ops[1].Status != command.OK {
		t.Fatalf("by the new rules: %+v, %v", res, err)
	}
}

func TestConvertedSessionsRefuseRetries(t *testing.T) {
	s, retries := convertedStore(t), 0
	revision := s.State().Revision
	for id, session := range s.apply.applier.sessions.byID {
		for _, r := range session.results {
			retries++
			applyNext(t, s, false, encodeBatch(id, r.seq, 0, &command.Op{Kind: command.Set, Key: []byte("twice")}))
		}
	}
	if retries == 0 || s.State().Revision != revision {
		t.Errorf("%d retries took the revision from %d to %d", retries, revision, s.State().Revision)
	}
}

func TestOldRulesEvictSessions(t *testing.T) {
	s := convertedStore(t)
	ids, ops := make([]command.SessionID, format0.MaxSessions+1), make([]*command.Op, format0.MaxSessions+1)
	for i := range ids {
		binary.BigEndian.PutUint32(ids[i][:], uint32(i+1))
		ops[i] = &command.Op{Kind: command.OpenSession, Session: ids[i]}
	}
	applyNext(t, s, false, encodeBatch(command.NoSession, 0, 0, ops...))
	for i, want := range []command.BatchStatus{command.UnknownSession, command.Applied} {
		if res := applyNext(t, s, false, encodeBatch(ids[i], 1, 0, &command.Op{Kind: command.Set, Key: []byte("k")})); res.Status != want {
			t.Errorf("session %d: status %d, want %d", i, res.Status, want)
		}
	}
}

func TestOldRulesLimitTheKeysOfAnEntry(t *testing.T) {
	sweep.Heavy(t)
	const keys = 10_000
	s, id := convertedStore(t), command.SessionID{1}
	applyNext(t, s, false, opening(id))
	var sets, counts []*command.Op
	for i := range keys {
		sets = append(sets, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "many/%d", i)})
	}
	count := kv.GetOp(kv.Prefix("many/"))
	count.CountOnly = true
	for range format0.MaxEntryKeys/keys + 1 {
		counts = append(counts, &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: []kv.Op{count}}})
	}
	applyNext(t, s, false, encodeBatch(id, 1, 0, sets...))
	last := applyNext(t, s, false, encodeBatch(id, 2, 0, counts...)).Ops[len(counts)-2:]
	if last[0].Status != command.OK || last[1].Status != command.TooLarge {
		t.Errorf("the last two operations have statuses %d and %d", last[0].Status, last[1].Status)
	}
}

// TestConvertedHistoryIsRemoved relies on Sweep, which checks its counts of the changes.
func TestConvertedHistoryIsRemoved(t *testing.T) {
	s := convertedStore(t)
	want, items, err := s.HashAt(0)
	if err != nil {
		t.Fatal(err)
	}
	applyNext(t, s, true, command.Alone(&command.Op{Kind: command.Compact, Revision: uint64(s.State().Revision)}))
	if err := s.Sweep(); err != nil {
		t.Fatal(err)
	}
	left := 0
	for range row.Keys(s.eng.Load().DB, []byte{row.SpaceChange}, []byte{row.SpaceChange + 1}, &err) {
		left++
	}
	if got, _, err2 := s.HashAt(0); got != want || left != items || err != nil || err2 != nil {
		t.Errorf("%d changes are left for %d items: %v, %v", left, items, err, err2)
	}
}

func TestSnapshotsOfFormat0(t *testing.T) {
	follower := openMem(t, vfs.NewMem())
	in, err := follower.Receive(bytes.NewReader(oldBackup(t)))
	if err == nil {
		err = follower.Install(in)
	}
	if !errors.Is(err, kv.ErrUpgradeNeeded) || follower.State().Index != 0 {
		t.Fatalf("snapshot of format 0: %v, state %+v", err, follower.State())
	}

	// The snapshot of a converted state carries the old rules with it.
	leader := convertedStore(t)
	c, err := leader.Checkpoint()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r := c.Reader([16]byte{})
	defer r.Close()
	if in, err = follower.Receive(r); err == nil {
		err = follower.Install(in)
	}
	if err != nil || !follower.State().Format0Rules() {
		t.Fatalf("converted snapshot: %v, state %+v", err, follower.State())
	}
	id := command.SessionID{1}
	for _, s := range []*Store{leader, follower} {
		applyNext(t, s, false, opening(id))
		if res := applyNext(t, s, false, encodeBatch(id, 1, 0, &command.Op{Kind: command.Revoke, Lease: 3})); res.Status != command.Applied {
			t.Errorf("the session has expired: %+v", res)
		}
		applyNext(t, s, true, epochBatch)
	}
	if leader.State() != follower.State() {
		t.Errorf("the states differ:\n%+v\n%+v", leader.State(), follower.State())
	}
}

func TestFormat1StopsAtTheMark(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	s.opts.OnFatal = nil
	if _, err := s.Apply(nextEntry(s, true, epochBatch)); !errors.Is(err, kv.ErrFormatTooNew) {
		t.Errorf("got %v, want ErrFormatTooNew", err)
	}
}
