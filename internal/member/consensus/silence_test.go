package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// abstainer is a Voter that may not vote.
type abstainer struct{ bystander }

func (abstainer) MayVote() error { return errors.New("its directory is new") }

// TestRejectedAppendIsNoSilence lets a member meet its first leader in an append that it has to
// reject. raft does not count that as contact. The member is the only voter in its log, so a
// campaign would raise its term and depose the leader.
func TestRejectedAppendIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t, nodes: map[string]*Node{}, trans: map[string]*raft.InmemTransport{}}
		_, n.trans["a"] = raft.NewInmemTransport("a")
		_, leader := raft.NewInmemTransport("b")
		leader.Connect("a", n.trans["a"])
		c := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b", Suffrage: raft.Nonvoter}}}
		a := n.node("a", c)
		n.nodes["a"], n.nodes["b"] = a, a // a answers its own probes
		if err := a.Start(a.cfg.State.(*counter), abstainer{}, bystander{}); err != nil {
			t.Fatal(err)
		}
		a.Run()
		<-time.After(10 * a.cfg.ElectionTimeout)

		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
		request := raft.AppendEntriesRequest{RPCHeader: header, Term: a.Raft().CurrentTerm() + 1, PrevLogEntry: 99, PrevLogTerm: 1}
		var answer raft.AppendEntriesResponse
		if err := leader.AppendEntries("a", "a", &request, &answer); err != nil || answer.Success {
			t.Fatalf("the append was not rejected: %+v, %v", answer, err)
		}
		<-time.After(10 * a.cfg.ElectionTimeout)
		if term := a.Raft().CurrentTerm(); term != request.Term {
			t.Errorf("the member has term %d, and its leader %d", term, request.Term)
		}
	})
}
