package integrity

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/transfer"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/transport/peerpb"
)

// mirrors are peers that answer as the member itself does. But "gone" answers only about the chain,
// and "behind" has no hash of the items.
type mirrors struct {
	Peers
	Node
	FSM
	keeper *Checker
}

func (*mirrors) Members() []kv.Member {
	return []kv.Member{{ID: "self", Addr: "a:1"}, {ID: "equal", Addr: "b:1"}, {ID: "gone", Addr: "c:1"}, {ID: "behind", Addr: "d:1"}}
}

func (p *mirrors) Compare(ctx context.Context, m kv.Member, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error) {
	switch {
	case m.ID == "equal" || req.GetSubject() == peerpb.Subject_SUBJECT_CHAIN:
		return p.keeper.Serve(ctx, "", req), nil
	case m.ID == "gone":
		return nil, errors.New("unreachable")
	}
	return &peerpb.CompareResponse{Unknown: "it has not applied the entry yet"}, nil
}

func (*mirrors) WaitApplied(_, _ context.Context, _ uint64) error { return nil }
func (*mirrors) Append(context.Context, []byte) (uint64, error)   { return 0, kv.ErrNoLeader }
func (*mirrors) Generation() uint64                               { return 0 }

// TestRepairTrustsOnlyComparedPeers checks that a peer whose items were not compared is no source
// for a damaged member.
func TestRepairTrustsOnlyComparedPeers(t *testing.T) {
	fs := disk.NewMem()
	logger := slog.New(slog.DiscardHandler)
	p := &mirrors{}
	dir, err := datadir.Open(datadir.Config{FS: fs, Dir: "data", ID: "self", Addr: "a:1", First: p.Members(), Logger: logger,
		LogStore: func(dir string) (raftlog.Store, error) {
			return raftlog.Open(dir, raftlog.Options{FS: fs, Logger: logger})
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	p.keeper = New(Config{ID: "self", ElectionTimeout: time.Minute, Dir: dir, Node: p, Peers: p, FSM: p,
		Demand: &transfer.Demand{Calls: func() uint64 { return 0 }}, Failing: failing.NewBoard(logger), Logger: logger})
	trusted, err := p.keeper.compares.data(t.Context(), toRepair)
	if want := []string{"self", "equal"}; err != nil || !slices.Equal(trusted, want) {
		t.Errorf("trusts %v (%v), want %v", trusted, err, want)
	}
}
