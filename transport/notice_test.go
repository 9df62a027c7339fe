package transport

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/transport/memnet"
)

// TestNoticeDoesNotWaitForLaterCommit commits an entry after a near follower has acknowledged the
// next one.
func TestNoticeDoesNotWaitForLaterCommit(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		var mu sync.Mutex
		var told uint64
		p := &aheadPair{T: t, a: start(t, n, "a"), f: &follower{}, all: entries(0, 100, 10)}
		consume(t, start(t, n, "b"), func(rpc raft.RPC) {
			mu.Lock()
			defer mu.Unlock()
			told = rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex
			p.f.answer(rpc)
		})
		p.append(1, 1, true)
		p.ahead(2, 3)
		p.a.SendCommit(2, 2)
		time.Sleep(commitDelay)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if told != 2 {
			t.Errorf("the follower has the commit index %d, want 2", told)
		}
	})
}

func TestOnlyTheSameProcessKeepsAcknowledgements(t *testing.T) {
	first := Start{Number: 1, Boot: 7}
	for name, c := range map[string]struct {
		before, after Start
		want          uint64
	}{
		"the same process": {first, first, 20},
		"a restart":        {first, Start{Number: 2, Boot: 7}, 0},
		"no identity":      {Start{}, Start{}, 0},
	} {
		a := newAhead(time.Hour, new(link))
		_, f := a.begin(&raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 20, PrevLogTerm: 2})
		a.answeredBy(c.before)
		a.ended(f, &raft.AppendEntriesResponse{Term: 2, Success: true}, nil)
		a.answeredBy(c.after)
		if a.index != c.want {
			t.Errorf("%s: entries up to %d count as acknowledged, want %d", name, a.index, c.want)
		}
	}
}

// TestAppendWaitsForTheOldStream sends an entry while the follower still writes the one before, on
// a stream that has expired.
func TestAppendWaitsForTheOldStream(t *testing.T) {
	for name, invalidate := range map[string]bool{"valid": false, "invalidated meanwhile": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *memnet.Network) {
				var mu sync.Mutex
				var arrived []uint64
				written := make(chan struct{})
				p := newFarPair(t, n, func(req *raft.AppendEntriesRequest) {
					last, _ := lastOf(req)
					mu.Lock()
					arrived = append(arrived, last)
					mu.Unlock()
					if last == 3 {
						<-written
					}
				})
				b := p.a.known("b")
				p.ahead(3, 3)
				b.expireStream(b.latest)
				p.ahead(4, 4)
				time.Sleep(2 * farTrip)
				want := []uint64{3, 4}
				if invalidate {
					b.ahead.forget()
					want = want[:1]
				}
				close(written)
				time.Sleep(3 * farTrip)
				mu.Lock()
				defer mu.Unlock()
				if got := arrived[slices.Index(arrived, 3):]; !slices.Equal(got, want) {
					t.Errorf("the follower has received the entries %v, want %v", got, want)
				}
			})
		})
	}
}
