package peerlist

import (
	"net/netip"
	"strings"
	"testing"
)

func TestIDOf(t *testing.T) {
	for host, want := range map[string]string{"App_1": "app-1", "a.example.com": "a.example.com", "pod-0." + strings.Repeat("x", 60): "pod-0"} {
		if got := idOf(host); got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
}

func TestReplicaAddr(t *testing.T) {
	for _, c := range []struct{ names, listen, want string }{
		{"app:7000", "", "unknown.invalid:7000"},
		{"app:7000", "0.0.0.0:7001", "unknown.invalid:7001"},
		{"app:7000", "10.0.0.1:7000", "10.0.0.1:7000"},
		{"a:1 b:2", ":2", "unknown.invalid:2"},
		{"a:1 b:2", "", ""},
	} {
		if got, err := ReplicaAddr(strings.Fields(c.names), c.listen); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("ReplicaAddr(%q, %q) = %q, %v, want %q (if empty, an error)", c.names, c.listen, got, err, c.want)
		}
	}
}

func TestOwn(t *testing.T) {
	m := machine{addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}}
	for addrs, want := range map[string]string{
		"10.0.0.1:7 10.0.0.2:7":               "10.0.0.2:7",
		"[fd00::2]:7 10.0.0.2:7":              "10.0.0.2:7",
		"10.0.0.1:7 127.0.1.1:7":              "",
		"10.0.0.2:6 10.0.0.2:7 10.0.0.2:8":    "10.0.0.2:7",
		"10.0.0.1:8 10.0.0.2:8":               "10.0.0.2:8",
		"127.0.0.1:6 127.0.0.1:7 127.0.0.1:8": "127.0.0.1:7",
	} {
		if got, ok := m.own(strings.Fields(addrs), "unknown.invalid:7"); got != want || ok != (want != "") {
			t.Errorf("%s: got %q, want %q", addrs, got, want)
		}
	}
}

func TestInsecureMemberOpensOnlyItsAddress(t *testing.T) {
	if got := ListenAddr("a.example.com:7", true); got != "a.example.com:7" {
		t.Errorf("ListenAddr of an insecure member = %q, want a.example.com:7", got)
	}
}
