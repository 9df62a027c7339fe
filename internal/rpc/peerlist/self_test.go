package peerlist

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	m := machine{name: "Web-1.example.org", addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fe80::2")},
		lookUp: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if ip, ok := map[string]string{"alias": "::ffff:10.0.0.2", "far": "10.0.0.9"}[host]; ok {
				return []netip.Addr{netip.MustParseAddr(ip)}, nil
			}
			return nil, errors.New("no such host")
		}}
	for text, want := range map[string]string{
		"a=10.0.0.1:1,b=10.0.0.2:1":           "found b",
		"a=[fe80::1%x]:1,b=[fe80::2%x]:1":     "found b",
		"web-1=far:1,web-10=far:2,web=far:3":  "found web-1",
		"a=web-1.example.com:1,b=WEB-1:1":     "found b",
		"a=unknown:1,b=alias:1,c=far:1":       "found b",
		"a=localhost:1,web-1=127.0.0.2:1":     "found web-1",
		"a=localhost:1,b=127.0.0.2:1,c=far:1": "match several entries, a=localhost:1,b=127.0.0.2:1",
		"web-1=10.0.0.1:1,b=10.0.0.2:1":       "match several entries",
		"a=10.0.0.1:1,b=unknown:1":            "[10.0.0.2 fe80::2] match an entry of a=10.0.0.1:1,b=unknown:1 (no such host)",
		"a=far:1,A=far:2":                     "same ID or address",
		"far:1":                               "not id=host:port",
		" ":                                   "empty",
	} {
		got := ""
		if list, err := Parse(text); err != nil {
			got = err.Error()
		} else if self, err := m.find(list); err != nil {
			got = err.Error()
		} else {
			got = "found " + self.ID
		}
		if !strings.HasSuffix(got, want) && (strings.HasPrefix(want, "found") || !strings.Contains(got, want)) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestListenAddr(t *testing.T) {
	for addr, want := range map[string]string{"10.0.0.1:1": "10.0.0.1:1", "localhost:1": "localhost:1", "web-1:1": ":1"} {
		if got := ListenAddr(addr, false); got != want {
			t.Errorf("%s: got %s, want %s", addr, got, want)
		}
	}
}
