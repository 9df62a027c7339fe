package membership

import (
	"errors"
	"testing"

	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
)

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
