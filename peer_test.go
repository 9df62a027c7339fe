package replkv

import (
	"errors"
	"net"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/transport"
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
			Incarnation: db.dir.Identity.Claim().Incarnation, Since: 1, Starts: []command.Start{{Number: 1 << 40, Boot: 1}}}),
		"cut short": one(session, set)[:20],
		"too long":  make([]byte, 4<<20),
	} {
		if _, _, err := db.peers.Forward(t.Context(), transport.Identity{From: "b"}, raw); err == nil || OutcomeOf(err) != OutcomeNotDone {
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
	db := openLonely(t, t.TempDir(), nil)
	a := db.node.Submit(t.Context(), command.Alone(&command.Op{Kind: command.Epoch}))
	there := wireerr.FromStatus(wireerr.ToStatus(a.Err))
	if OutcomeOf(a.Err) != OutcomeNotDone || !errors.Is(a.Err, raft.ErrNotLeader) || !errors.Is(there, ErrNoLeader) {
		t.Errorf("%v (%v); at the other member: %v", a.Err, OutcomeOf(a.Err), there)
	}
}

// TestLargestBatchFitsEntry checks that an entry has room for the largest batch that any Config
// allows, because another member may have such a Config.
func TestLargestBatchFitsEntry(t *testing.T) {
	c := Config{MaxKeyBytes: write.MostKeyBytes, MaxValueBytes: write.MostValueBytes}
	if c.writeLimits().BatchBytes() != write.MostBatchBytes {
		t.Errorf("the largest batch has %d bytes, another member's may have %d", c.writeLimits().BatchBytes(), write.MostBatchBytes)
	}
	if n := write.MostBatchBytes + command.EnvelopeOverhead(1); n > transport.MaxEntryBytes {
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
	if _, err := db.peers.Change(t.Context(), transport.Identity{From: "x"}, req); !errors.Is(err, ErrMemberNotFound) {
		t.Errorf("got %v", err)
	}
}
