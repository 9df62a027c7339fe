package transport

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/transport/memnet"
)

const farTrip = 20 * time.Millisecond

// newFarPair returns a pair that has measured a round trip of farTrip. The follower has two
// entries, and has received no request since. If before is not nil, the follower calls it for each
// append.
func newFarPair(t *testing.T, n *memnet.Network, before func(*raft.AppendEntriesRequest)) *aheadPair {
	n.Delay("a", "b", farTrip/2)
	n.Delay("b", "a", farTrip/2)
	p := &aheadPair{T: t, a: start(t, n, "a"), f: &follower{}, all: entries(0, 100, 10)}
	consume(t, start(t, n, "b"), func(rpc raft.RPC) {
		if before != nil {
			before(rpc.Command.(*raft.AppendEntriesRequest))
		}
		p.f.answer(rpc)
	})
	p.measure()
	p.append(1, 1, true)
	p.append(2, 2, true)
	p.f.parts = 0
	return p
}

// measure connects, and then takes two samples of the round trip.
func (p *aheadPair) measure() {
	for range 3 {
		p.send(nil)
	}
}

// send sends the first entries of the log, and waits until the follower has accepted them.
func (p *aheadPair) send(first []*raft.Log) {
	p.Helper()
	var resp raft.AppendEntriesResponse
	if err := p.a.AppendEntries("b", "b:1", appendRequest("a", first), &resp); err != nil || !resp.Success {
		p.Fatalf("%+v, %v", resp, err)
	}
}

// trickle sends the entries from..to ahead, one per millisecond.
func (p *aheadPair) trickle(from, to uint64) {
	for i := from; i <= to; i++ {
		p.ahead(i, i)
		time.Sleep(time.Millisecond)
	}
}

// ask requests the entries from..to as raft would, and returns up to which one raft would count
// them.
func (p *aheadPair) ask(from, to uint64) (matched uint64) {
	p.Helper()
	req := appendRequest("a", p.all[from-1:to])
	req.PrevLogTerm = 2
	var resp raft.AppendEntriesResponse
	if err := p.a.AppendEntries("b", "b:1", req, &resp); err != nil {
		p.Fatal(err)
	}
	if !resp.Success {
		return 0
	}
	matched, _ = lastOf(req)
	return matched
}

func TestEachEntryTakesOneRoundTrip(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		p := newFarPair(t, n, nil)
		began := time.Now()
		p.trickle(3, 12)
		for i := uint64(3); i <= 12; i++ {
			matched := p.ask(i, 12)
			if took := time.Since(began) - time.Duration(i-3)*time.Millisecond; matched != i || took != farTrip {
				t.Fatalf("entry %d: %d entries are acknowledged after %v", i, matched, took)
			}
		}
		p.has(12, 10)
	})
}

func TestUnstoredEntriesAreNotAcknowledged(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		disk := make(chan struct{})
		p := newFarPair(t, n, func(r *raft.AppendEntriesRequest) {
			if r.PrevLogEntry == 4 {
				<-disk
			}
		})
		p.trickle(3, 8)
		time.Sleep(2 * farTrip)
		if matched := p.ask(3, 8); matched != 4 {
			t.Errorf("%d entries are acknowledged while entry 5 is being written", matched)
		}
		began := time.Now()
		time.AfterFunc(time.Second, func() { close(disk) })
		if matched := p.ask(5, 8); matched < 5 || time.Since(began) < time.Second {
			t.Errorf("%d entries are acknowledged after %v", matched, time.Since(began))
		}
	})
}

func TestRefusalAmongAppendsInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		p := newFarPair(t, n, nil)
		p.f.refuse = 1
		p.trickle(3, 8)
		if matched := p.ask(3, 8); matched != 8 {
			t.Errorf("%d entries are acknowledged", matched)
		}
		p.has(8, 7) // all six were refused, and raft has sent them again
		p.trickle(9, 12)
		time.Sleep(farTrip)
		synctest.Wait()
		p.has(12, 11)
	})
}

func TestConnectionLostWithAppendsInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		p := newFarPair(t, n, nil)
		p.trickle(3, 8)
		n.Drop("a", "b")
		if matched := p.ask(3, 8); matched != 8 {
			t.Errorf("%d entries are acknowledged", matched)
		}
		p.has(8, 1)
	})
}

// TestResponseIsNotTakenForTheNext fails a request after which a response is still on the stream.
func TestResponseIsNotTakenForTheNext(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		pair := newFarPair(t, n, nil)
		p, _ := pair.a.peer("b", "b:1")
		var sent []sentAppend
		for _, prev := range []uint64{2, 50} { // the follower accepts only the first
			req := appendRequest("a", pair.all[prev:prev+1])
			req.PrevLogTerm = 2
			sent = append(sent, p.send(p.takeStream(), encodeVerified(req)))
		}
		time.Sleep(2 * farTrip)
		sent[0].err = errDeadline
		for i, s := range sent {
			if resp, err := p.receive(s); err == nil {
				t.Errorf("request %d got the response %v", i, resp)
			}
		}
	})
}

func TestAppendsInFlightAreLimited(t *testing.T) {
	for _, perAppend := range []uint64{1, 5} {
		bubble(t, func(t *testing.T, n *memnet.Network) {
			p := newFarPair(t, n, nil)
			n.Cut("b", "a")
			for i := uint64(3); i < 90; i += perAppend {
				p.ahead(i, i+perAppend-1)
			}
			time.Sleep(5 * farTrip)
			synctest.Wait()
			if got := len(p.f.logs) - 2; got <= int(perAppend) || got > maxUnanswered {
				t.Errorf("%d entries were sent without a response, %d at a time", got, perAppend)
			}
		})
	}
}

func TestCommitDoesNotWaitForAppendsInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		var commit atomic.Uint64
		p := newFarPair(t, n, func(r *raft.AppendEntriesRequest) { commit.Store(r.LeaderCommitIndex) })
		p.ahead(3, 3)
		time.Sleep(farTrip - time.Millisecond)
		p.ahead(4, 4)
		p.a.SendCommit(p.ask(3, 4), 2)
		time.Sleep(farTrip/2 + 2*commitDelay)
		if got := commit.Load(); got != 3 {
			t.Errorf("the follower has commit index %d", got)
		}
	})
}

// TestAppendsInFlightOutliveStream replicates to raft's follower for longer than a stream lasts.
func TestAppendsInFlightOutliveStream(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		const total, every = 2000, 5 * time.Millisecond
		n.Delay("a", "b", farTrip/2)
		n.Delay("b", "a", farTrip/2)
		p := &aheadPair{T: t, a: start(t, n, "a"), f: &follower{}, all: entries(0, total, 10)}
		b := startRaft(t, n, "b", nil)
		p.measure()
		p.send(p.all[:1])
		stored, began := make(chan uint64, total), time.Now()
		var leader sync.WaitGroup
		defer leader.Wait()
		leader.Go(func() {
			for i := uint64(2); i <= total; i++ {
				p.ahead(i, i)
				stored <- i
				time.Sleep(every)
			}
		})
		late := 0
		for next, last := uint64(2), uint64(0); next <= total; {
			for last < next || len(stored) > 0 {
				last = <-stored
			}
			matched := p.ask(next, last)
			if matched < next || matched > b.LastIndex() {
				t.Fatalf("entries %d-%d: %d are acknowledged, and the follower has %d", next, last, matched, b.LastIndex())
			}
			for ; next <= matched; next++ {
				if time.Since(began)-time.Duration(next-2)*every > farTrip {
					late++
				}
			}
		}
		if late > total/50 {
			t.Errorf("%d of %d entries took more than a round trip", late, total)
		}
	})
}

// TestCommitOutlastsNewStream commits an entry while nothing is known about the follower. raft has
// read the commit index before that, and would not send the new one until its CommitTimeout.
func TestCommitOutlastsNewStream(t *testing.T) {
	a := newAhead(time.Hour, new(link))
	a.late = time.AfterFunc(time.Hour, func() {})
	defer a.late.Stop()
	_, f := a.begin(&raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 19, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 20, Term: 2}}, LeaderCommitIndex: 19})
	a.committed(20, 2)
	if !a.ended(f, &raft.AppendEntriesResponse{Term: 2, Success: true}, nil) {
		t.Fatal("nothing is sent after the follower's answer")
	}
	if f = a.next(); f == nil || f.req.PrevLogEntry != 20 || f.req.LeaderCommitIndex != 20 {
		t.Fatalf("the next append is %+v", f)
	}
}
