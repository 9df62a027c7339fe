package replkv

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/peer"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/memnet"
	"github.com/replkv/replkv/transport/peerpb"
)

// TestForwardRefuses checks that a member refuses forwarded entries that would stop all members or
// make their states diverge.
func TestForwardRefuses(t *testing.T) {
	db := openSingle(t, t.TempDir())
	if err := db.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	one := func(s command.SessionID, op *command.Op) []byte {
		return command.AppendOp(command.AppendBatchHeader(nil, s, 1, 0, 1), op)
	}
	session := command.SessionID{1}
	set := &command.Op{Kind: command.Set, Key: []byte("k")}
	for name, raw := range map[string][]byte{
		"nothing":                    nil,
		"garbage":                    []byte("garbage in a batch of bytes"),
		"a write without session":    one(command.NoSession, set),
		"an admission":               one(command.NoSession, &command.Op{Kind: command.Admit, Member: []byte("b")}),
		"a session inside a session": one(session, &command.Op{Kind: command.OpenSession, Session: session}),
		"a session of another": one(command.NoSession, &command.Op{Kind: command.OpenSession, Session: session, Member: []byte(db.cfg.ID), Ordinal: 1,
			Incarnation: db.dir.Identity.Recorded().Incarnation, Since: 1, Starts: []command.Start{{Number: 1 << 40, Boot: 1}}}),
		"cut short": one(session, set)[:20],
		"too long":  make([]byte, 4<<20),
	} {
		if _, _, err := db.newHandler().Forward(t.Context(), transport.Identity{From: "b"}, raw); err == nil || OutcomeOf(err) != OutcomeNotDone {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := db.Set(t.Context(), "k", nil); err != nil {
		t.Error(err)
	}
}

// TestRaftRefusalIsTyped checks that when raft refuses an entry, other members receive an error
// that errors.Is recognizes.
func TestRaftRefusalIsTyped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openLonely(t, t.TempDir(), nil)
		a := db.node.Submit(t.Context(), command.Alone(&command.Op{Kind: command.Epoch}))
		there := wire.FromStatus(wire.ToStatus(a.Err))
		if OutcomeOf(a.Err) != OutcomeNotDone || !errors.Is(a.Err, raft.ErrNotLeader) || !errors.Is(there, ErrNoLeader) {
			t.Errorf("%v (%v); at the other member: %v", a.Err, OutcomeOf(a.Err), there)
		}
	})
}

// TestLargestBatchFitsEntry checks that an entry has space for the largest batch that any Config
// allows, because another member may have such a Config.
func TestLargestBatchFitsEntry(t *testing.T) {
	c := Config{MaxKeyBytes: write.MaxKeyBytes, MaxValueBytes: write.MaxValueBytes}
	if c.writeLimits().BatchBytes() != write.MaxBatchBytes {
		t.Errorf("the largest batch has %d bytes, another member's may have %d", c.writeLimits().BatchBytes(), write.MaxBatchBytes)
	}
	if n := write.MaxBatchBytes + command.EnvelopeOverhead(1); n > transport.MaxEntryBytes {
		t.Errorf("an entry of %d bytes cannot be sent", n)
	}
}

// TestChangeByUnknownMember checks that a member's certificate alone is not enough to change the
// membership. An operator must have added the member first.
func TestChangeByUnknownMember(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	db, err := Open(Config{Dir: t.TempDir(), ID: "a", Addr: l.Addr().String(), Listener: l, InsecurePeers: true,
		InitialCluster: []Member{{ID: "a", Addr: l.Addr().String()}}})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	req := &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_ADD_NONVOTER, Id: "x", Addr: "x:1"}
	if _, err := db.newHandler().Change(t.Context(), transport.Identity{From: "x"}, req); !errors.Is(err, ErrMemberNotFound) {
		t.Errorf("got %v", err)
	}
}

// openFuzzed opens a single member that accepts requests from a network, in a synctest
// bubble.
func openFuzzed(t *testing.T) *DB {
	t.Helper()
	n := memnet.New()
	l, err := n.Listen("a:1")
	if err != nil {
		t.Fatal(err)
	}
	v, err := Open(hook.WithEdges(Config{Dir: "data", ID: "a", Addr: "a:1", Listener: l, Dial: n.Dialer("a"), InsecurePeers: true, CacheBytes: 1 << 20,
		InitialCluster: []Member{{ID: "a", Addr: "a:1"}}}, hook.Edges{FS: disk.NewMem()}))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

var (
	fuzzFrom    = transport.Identity{From: "b"}
	fuzzSession = command.SessionID{1, 2, 3}
	// fuzzIncarnation is a placeholder for the incarnation (the ID of the member's directory), which
	// real peers know. fuzzPeer replaces it with the actual one.
	fuzzIncarnation = [16]byte([]byte("incarnation-of-a"))
	fuzzSeparator   = []byte("\xfe\xfd")
)

// The first byte of a request selects one of these kinds.
const (
	fuzzForward   = iota // an encoded batch, sent as is
	fuzzOps              // one operation in the open session or, with fuzzTwo, two operations
	fuzzNoSession        // one or two operations outside of any session
	fuzzChange
	fuzzJoin // with fuzzTwo, using the correct token and name
	fuzzLeases
	fuzzConfirm
	fuzzHello
	fuzzMethods
	fuzzTwo = 0x80
)

// fuzzPeer passes one request to the member, as the transport would. seq is the latest sequence
// number in the session.
func fuzzPeer(ctx context.Context, t *testing.T, db *DB, how byte, b []byte, seq *uint64) error {
	h := db.newHandler()
	incarnation, token := db.dir.Identity.Recorded().Incarnation, db.dir.Identity.Token()
	b = bytes.ReplaceAll(b, fuzzIncarnation[:], incarnation[:])
	n := 1 + int(how>>7)
	message := func(m proto.Message, call func() (proto.Message, error)) error {
		if proto.Unmarshal(b, m) != nil {
			return nil
		}
		return answered(call())
	}
	switch how & ^byte(fuzzTwo) % fuzzMethods {
	case fuzzForward:
		return fuzzForwarded(ctx, t, h, b)
	case fuzzOps:
		*seq++
		return fuzzForwarded(ctx, t, h, append(command.AppendBatchHeader(nil, fuzzSession, *seq, *seq-1, n), b...))
	case fuzzNoSession:
		return fuzzForwarded(ctx, t, h, append(command.AppendBatchHeader(nil, command.NoSession, 0, 0, n), b...))
	case fuzzChange:
		m := &peerpb.ChangeRequest{}
		return message(m, func() (proto.Message, error) { return h.Change(ctx, fuzzFrom, m) })
	case fuzzJoin:
		m := &peerpb.JoinRequest{}
		return message(m, func() (proto.Message, error) {
			from := fuzzFrom
			if how&fuzzTwo > 0 {
				m.Token, from.From = token[:], m.GetId()
			}
			return h.Join(ctx, from, m)
		})
	case fuzzLeases:
		m := &peerpb.LeasesRequest{}
		return message(m, func() (proto.Message, error) {
			out, err := h.Leases(ctx, m)
			if err == nil && len(out.GetLeases()) != len(m.GetIds()) {
				t.Fatalf("%d answers for %d leases", len(out.GetLeases()), len(m.GetIds()))
			}
			return out, err
		})
	case fuzzConfirm:
		term, voter, err := h.Confirm(ctx, uint64(how))
		if term == 0 || !voter {
			t.Fatalf("Confirm returned term %d, voter %v", term, voter)
		}
		_, _, err2 := h.ReadIndex(ctx, transport.Identity{From: "b"}, uint64(how))
		return errors.Join(err, err2)
	}
	return answered(h.Hello(ctx))
}

// answered checks that a response can be encoded.
func answered(m proto.Message, err error) error {
	if err == nil {
		_, err = proto.Marshal(m)
	}
	return err
}

// fuzzForwarded forwards a batch and checks that an accepted batch has a result for each
// operation.
func fuzzForwarded(ctx context.Context, t *testing.T, h *peer.Handler, raw []byte) error {
	out, index, err := h.Forward(ctx, fuzzFrom, bytes.Clone(raw))
	if err != nil {
		return err
	}
	b, err := command.DecodeBatch(raw)
	if err != nil {
		t.Fatal(err)
	}
	res, err := command.DecodeResult(out)
	if err != nil {
		t.Fatal(err)
	}
	if index == 0 || res.Status == command.Applied && len(res.Ops) != b.Len() {
		t.Fatalf("entry %d: %d operations, results %+v", index, b.Len(), res)
	}
	return nil
}

// FuzzPeer checks that a leader responds to every request from other members and keeps working. Any
// error in a response must be one that can be sent over the network. Applying a batch that has
// passed its checks must not stop the member.
func FuzzPeer(f *testing.F) {
	add := func(parts ...[]byte) { f.Add(bytes.Join(parts, fuzzSeparator)) }
	set := command.AppendOp(nil, &command.Op{Kind: command.Set, Key: []byte("k"), Value: []byte("v")})
	for _, op := range []*command.Op{
		{Kind: command.Set, Key: []byte("a"), Value: []byte("2"), Conditional: true, IfRevision: 2}, {Kind: command.Set, Key: []byte("a"), Lease: 7},
		{Kind: command.Delete, Key: []byte("k"), ReturnPrev: true}, {Kind: command.DeleteRange, Open: true, Key: []byte("a"), ReturnPrev: true},
		{Kind: command.Grant, Lease: 7, TTL: 1000}, {Kind: command.Revoke, Lease: 7}, {Kind: command.Renew, Lease: 7, TTL: 1000, Generation: 2, Term: 1},
		{Kind: command.Epoch, Member: []byte("b")}, {Kind: command.Compact, Revision: 2},
		{Kind: command.Admit, Member: []byte("b"), Incarnation: [16]byte{1}, Fresh: true},
		{Kind: command.OpenSession, Session: command.SessionID{9}}, {Kind: command.OpenSession, Session: command.SessionID{9}, Member: []byte("b"), Ordinal: 1,
			Incarnation: [16]byte{1}, Since: 1, Starts: []command.Start{{Number: 1, Boot: 1}}},
		{Kind: command.OpenSession, Session: command.SessionID{9}, Member: []byte("a"), Ordinal: 1,
			Incarnation: fuzzIncarnation, Since: 1, Starts: []command.Start{{Number: 2, Boot: 1}}},
		{Kind: command.Txn, Txn: &kv.Txn{If: []kv.Compare{kv.Exists("k"), kv.Unchanged(kv.Prefix("x"), 2), kv.ValueIs("k", []byte("v"))},
			Then: []kv.Op{kv.SetOp("c", []byte("3")), kv.SetOp("d", nil), kv.GetOp(kv.All()), kv.DeleteOp(kv.Prefix("k")), kv.TxnOp(kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key("still"))}})},
			Else: []kv.Op{kv.GetOp(kv.All()), kv.DeleteOp(kv.All())}}},
	} {
		b := command.AppendOp(nil, op)
		add(append([]byte{fuzzForward}, append(command.AppendBatchHeader(nil, fuzzSession, 1, 0, 1), b...)...), append([]byte{fuzzOps}, set...),
			append([]byte{fuzzOps}, b...), append([]byte{fuzzOps | fuzzTwo}, append(bytes.Clone(set), b...)...), append([]byte{fuzzNoSession}, b...))
	}
	ask := func(how byte, m proto.Message) []byte {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		return append([]byte{how}, b...)
	}
	join := &peerpb.JoinRequest{Id: "b", Addr: "b:1", Incarnation: make([]byte, 16)}
	for kind := range peerpb.ChangeKind_name {
		change := func(id string) []byte {
			return ask(fuzzChange, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind(kind), Id: id, Addr: "b:1"})
		}
		add(change(""), change("a"), change("b"), ask(fuzzChange, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_ADD_NONVOTER, Id: "b", Addr: "b:1"}),
			change("a"), change("b"), []byte{fuzzHello})
	}
	add(ask(fuzzChange, &peerpb.ChangeRequest{Join: join}), ask(fuzzJoin, join), ask(fuzzJoin|fuzzTwo, join), []byte{fuzzConfirm})
	add(append([]byte{fuzzOps}, command.AppendOp(nil, &command.Op{Kind: command.Grant, Lease: 7, TTL: 1000})...),
		ask(fuzzLeases, &peerpb.LeasesRequest{Ids: []int64{7, -1, 0}, KeepAlive: true}), ask(fuzzLeases, &peerpb.LeasesRequest{}))
	f.Fuzz(func(t *testing.T, in []byte) {
		parts := bytes.Split(in, fuzzSeparator)
		if len(in) > 4<<10 || len(parts) > 8 {
			return // longer inputs do not find anything new
		}
		synctest.Test(t, func(t *testing.T) {
			db := openFuzzed(t)
			defer func() {
				if err := db.Close(); err != nil {
					t.Error(err)
				}
			}()
			if err := db.Ready(t.Context()); err != nil {
				t.Fatal(err)
			}
			goesOn := func() {
				t.Helper()
				rev, err := db.Set(t.Context(), "still", []byte("here"))
				if err != nil {
					t.Fatal(err)
				}
				if it, err := db.Get(t.Context(), "still"); err != nil || it.ModRevision != rev {
					t.Fatalf("%+v, %v, after Set at %d", it, err, rev)
				}
			}
			goesOn() // after this, the member has announced itself
			open := append(command.AppendBatchHeader(nil, command.NoSession, 0, 0, 1),
				command.AppendOp(nil, &command.Op{Kind: command.OpenSession, Session: fuzzSession})...)
			if err := fuzzForwarded(t.Context(), t, db.newHandler(), open); err != nil {
				t.Fatal(err)
			}
			seq := uint64(0)
			for _, part := range parts {
				if len(part) == 0 {
					continue
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				err := fuzzPeer(ctx, t, db, part[0], part[1:], &seq)
				cancel()
				if back := wire.FromStatus(wire.ToStatus(err)); OutcomeOf(back) != OutcomeOf(err) {
					t.Fatalf("%v (%v) arrives as %v (%v)", err, OutcomeOf(err), back, OutcomeOf(back))
				}
			}
			goesOn()
		})
	})
}
