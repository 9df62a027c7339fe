package cluster_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// losses drops those of a member's requests whose method contains a given text.
type losses struct{ text atomic.Pointer[string] }

func (l *losses) drop(text string) { l.text.Store(&text) }
func (l *losses) end()             { l.text.Store(nil) }

func (l *losses) check(method string) error {
	if text := l.text.Load(); text != nil && strings.Contains(method, *text) {
		return status.Error(codes.Unavailable, "dropped by the test")
	}
	return nil
}

func (l *losses) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if err := l.check(method); err != nil {
		return err
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

func (l *losses) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := l.check(method); err != nil {
		return nil, err
	}
	return open(ctx, desc, cc, method, opts...)
}

// TestOneLeaderPerTerm lets a member that has missed an election start at the winner's address. It
// must get neither the voter's vote nor the winner's own vote of that term.
func TestOneLeaderPerTerm(t *testing.T) {
	sweep.Heavy(t)
	for _, asked := range []string{"the voter", "the voter after a restart", "the winner"} {
		t.Run(asked, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { askAtWinnersAddress(t, asked) })
		})
	}
}

func askAtWinnersAddress(t *testing.T, asked string) {
	var lost [3]losses
	c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
		cfg.PeerDialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(lost[i].unary), grpc.WithChainStreamInterceptor(lost[i].stream)}
	}))
	old := c.Leader()
	winner, voter := (old+1)%3, (old+2)%3
	c.writes(old, "k")
	c.Quiesce()
	elected := func(i int) uint64 {
		c.wait("an election", func() bool { return c.DB(i).Status().Role == "leader" })
		return c.DB(i).Status().Term
	}
	lost[winner].drop("AppendEntries")
	lost[voter].drop("Vote")
	c.in.Net.Isolate(c.in.At(old).Host()) // so that only a member whose pre-votes arrive can campaign
	c.Crash(old)
	if asked == "the winner" { // its campaign must fail, so that its log stays as short as the others
		lost[winner].drop("RequestVote")
	}
	before := c.DB(winner).Status().Term
	c.watch("a campaign", func() bool { return c.DB(winner).Status().Term > before })
	if asked != "the winner" {
		elected(winner)
	}
	term := c.DB(winner).Status().Term
	c.Crash(winner)
	c.Heal()
	lost[winner].drop("Vote")
	first, second := c.in.Members[old].Addr, c.in.Members[winner].Addr
	c.Move(old, second)
	c.Move(winner, first)
	switch asked {
	case "the voter after a restart":
		c.Crash(voter)
		c.Restart(voter)
	case "the winner":
		c.Crash(voter)
		c.Restart(winner)
	}
	c.Restart(old)
	if got := elected(old); got <= term {
		t.Errorf("m%d leads term %d, although the vote of term %d went to m%d", old, got, term, winner)
	}
	lost[winner].end()
	lost[voter].end()
}
