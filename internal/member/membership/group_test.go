package membership

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/kv"
)

// TestPeers checks what is recorded about other members, and when it is discarded.
func TestPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peerTable{log: slog.New(slog.DiscardHandler), timeout: time.Second}
		p.note("b", errors.New("refused"))
		if text, _ := p.notReached(); text != "b: refused" {
			t.Errorf("not reached: %q", text)
		}
		p.note("b", nil)
		if text, _ := p.notReached(); text != "" || p.get("b").contact.IsZero() {
			t.Errorf("not reached: %q, contact %v", text, p.get("b").contact)
		}
		p.progress("b", 10, 100) // far behind
		if !p.get("b").caughtUp.IsZero() {
			t.Error("b lacks 90 entries, but counts as caught up")
		}
		p.progress("b", 100, 100)
		since := p.get("b").caughtUp
		time.Sleep(time.Second)
		p.progress("b", 101, 102)
		if got := p.get("b").caughtUp; since.IsZero() || got != since {
			t.Errorf("caughtUp changed from %v to %v", since, got)
		}
		p.newLeadership()
		if x := p.get("b"); x.matched != 0 || !x.caughtUp.IsZero() {
			t.Errorf("not forgotten in the next term: %+v", x)
		}

		if !p.foundAt("b", "b:2") || p.foundAt("b", "b:2") {
			t.Error("the same address was reported as new twice")
		}
		members := []kv.Member{{ID: "b"}, {ID: "c"}}
		p.keep(members, func(string) bool { return false })
		if addr, _ := p.resolve("b"); addr != "b:2" {
			t.Errorf("b is at %q", addr)
		}
		p.keep(members, func(string) bool { return true }) // the configuration has a newer address
		if addr, ok := p.resolve("b"); ok {
			t.Errorf("b is still at %q", addr)
		}
		p.keep(members[1:], func(string) bool { return false })
		if x := p.get("b"); !x.contact.IsZero() {
			t.Errorf("not forgotten after the member was removed: %+v", x)
		}
	})
}

func TestCheck(t *testing.T) {
	for addr, want := range map[string]bool{"a:1": true, "10.0.0.1:80": true, "[::1]:80": true,
		"": false, "a": false, "a:": false, "a:0": false, ":80": false, "0.0.0.0:80": false, "a;b:1": false} {
		if err := peerlist.CheckAddr(addr); (err == nil) != want || err != nil && !errors.Is(err, kv.ErrInvalidConfig) {
			t.Errorf("address %q: %v", addr, err)
		}
	}
	for id, want := range map[string]bool{"a": true, "node-1.b": true, "": false, "A": false, "a b": false} {
		if err := peerlist.CheckID(id); (err == nil) != want {
			t.Errorf("id %q: %v", id, err)
		}
	}
}

func TestCheckNewAddr(t *testing.T) {
	const never, withDial, always = 0, 1, 2
	for addr, want := range map[string]int{
		"a:1": always, "App_0.app.example.:65535": always, "10.0.0.1:80": always, "[::1]:80": always, "[fe80::1%eth0]:80": always,
		"/run/a.sock:1": withDial, "a:raft": withDial, "a:65536": withDial,
		"a": never, "a:0": never, "0.0.0.0:1": never, "-a:1": never, "a:-1": never, "$(id):1": never, "a b:1": never, "a,b:1": never, "[a:b]:1": never,
	} {
		if plain, own := peerlist.CheckNewAddr(addr, false), peerlist.CheckNewAddr(addr, true); (plain == nil) != (want == always) || (own == nil) != (want != never) {
			t.Errorf("address %q: %v; with Dial: %v", addr, plain, own)
		}
	}
}
