package tracker

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

func TestFlappingPeerIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		peers := New(slog.New(slog.NewTextHandler(&log, nil)), 0, nil)
		for range 15 {
			peers.Note("a", errors.New("refused"))
			peers.Note("a", nil)
			time.Sleep(time.Second)
		}
		if strings.Count(log.String(), "peer unreachable") != 2 || strings.Count(log.String(), "reachable again") != 2 {
			t.Errorf("logged:\n%s", &log)
		}
	})
}

// A peer that keeps losing its connection has a fault, even if each absence is short.
func TestShortAbsencesAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		peers := New(slog.New(slog.NewTextHandler(&log, nil)), time.Second, nil)
		for i := range maxSurprises + 1 {
			peers.Note("a", nil)
			peers.Note("a", kv.ErrClosed)
			if warned := strings.Contains(log.String(), "level=WARN"); warned != (i == maxSurprises) {
				t.Errorf("after absence %d:\n%s", i+1, &log)
			}
			time.Sleep(time.Second)
		}
	})
}

// TestPeers checks what is recorded about other members, and when it is discarded.
func TestPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(slog.New(slog.DiscardHandler), time.Second, nil)
		p.Note("b", errors.New("refused"))
		if text, _ := p.NotReached(); text != "b: refused" {
			t.Errorf("not reached: %q", text)
		}
		p.Note("b", nil)
		if text, _ := p.NotReached(); text != "" || p.Get("b").Contact.IsZero() {
			t.Errorf("not reached: %q, contact %v", text, p.Get("b").Contact)
		}
		p.Advance("b", 10, 100) // far behind
		if !p.Get("b").caughtUp.IsZero() {
			t.Error("b lacks 90 entries, but counts as caught up")
		}
		p.Advance("b", 100, 100)
		since := p.Get("b").caughtUp
		time.Sleep(time.Second)
		p.Advance("b", 101, 102)
		if got := p.Get("b").caughtUp; since.IsZero() || got != since {
			t.Errorf("caughtUp changed from %v to %v", since, got)
		}
		p.Elected()
		if x := p.Get("b"); x.Matched != 0 || !x.caughtUp.IsZero() {
			t.Errorf("not forgotten in the next term: %+v", x)
		}

		if !p.RecordAddr("b", "b:2") || p.RecordAddr("b", "b:2") {
			t.Error("the same address was reported as new twice")
		}
		members := []kv.Member{{ID: "b"}, {ID: "c"}}
		p.Keep(members, func(string) bool { return false })
		if addr, _ := p.Resolve("b"); addr != "b:2" {
			t.Errorf("b is at %q", addr)
		}
		p.Keep(members, func(string) bool { return true }) // the configuration has a newer address
		if addr, ok := p.Resolve("b"); ok {
			t.Errorf("b is still at %q", addr)
		}
		p.Keep(members[1:], func(string) bool { return false })
		if x := p.Get("b"); !x.Contact.IsZero() {
			t.Errorf("not forgotten after the member was removed: %+v", x)
		}
	})
}

// A candidate can win before the last voter has joined, or may vote.
func TestStartingPeerIsNotDown(t *testing.T) {
	for err, down := range map[error]bool{
		errors.New("RequestVote to a: " + NoVote + " a: its directory is new"):                  false,
		fmt.Errorf("heartbeat to a: %w", wire.ToStatus(kv.ErrNoLeader)):                         false,
		errors.New("RequestVote to a: connection refused"):                                      true,
		fmt.Errorf("heartbeat to a: %w", status.Error(codes.Unavailable, "connection refused")): true,
	} {
		synctest.Test(t, func(t *testing.T) {
			peers := New(slog.New(slog.DiscardHandler), time.Second, nil)
			peers.Elected()
			peers.Note("a", err)
			if got := peers.Get("a").Down(time.Now(), time.Second); got != down {
				t.Errorf("after %q, Down = %v", err, got)
			}
			time.Sleep(4 * time.Second)
			if !peers.Get("a").Down(time.Now(), time.Second) {
				t.Errorf("after %q and a long silence, the peer is not down", err)
			}
		})
	}
}
