package main

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS answers look-ups from memory: one SRV name with two members, which are on the loopback
// address.
func serveDNS(t *testing.T, service string) {
	answer := func(conn net.Conn) {
		defer conn.Close()
		b := make([]byte, 1500)
		n, _ := conn.Read(b)
		var m dnsmessage.Message
		if n < 2 || m.Unpack(b[2:n]) != nil { // a stream begins with the length
			return
		}
		q := m.Questions[0]
		m.Response = true
		m.Authoritative = true
		m.Additionals = nil
		add := func(body dnsmessage.ResourceBody) {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: body})
		}
		switch {
		case q.Type == dnsmessage.TypeSRV && q.Name.String() == service:
			add(&dnsmessage.SRVResource{Target: dnsmessage.MustNewName("a.example.test."), Port: 1})
			add(&dnsmessage.SRVResource{Target: dnsmessage.MustNewName("b.example.test."), Port: 2})
		case q.Type == dnsmessage.TypeA:
			add(&dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}})
		}
		out, _ := m.Pack()
		conn.Write(append([]byte{byte(len(out) >> 8), byte(len(out))}, out...))
	}
	old := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = old })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answer(server)
		return client, nil
	}}
}

func TestDiscoverySRV(t *testing.T) {
	serveDNS(t, "_etcd-server-blue._tcp.example.test.")
	flags := []string{"--name=b", "--initial-advertise-peer-urls=http://127.0.0.1:2", "--discovery-srv=example.test"}
	cfg, err := configFrom(append(flags, "--discovery-srv-name=blue")...)
	var addrs []string
	for _, m := range cfg.InitialCluster {
		addrs = append(addrs, m.Addr)
	}
	if err != nil || !slices.Equal(addrs, []string{"b.example.test:2", "a.example.test:1"}) {
		t.Errorf("discovered addresses = %q, %v, want b.example.test:2, then a.example.test:1", addrs, err)
	}
	if _, err := configFrom(flags...); err == nil || !strings.Contains(err.Error(), "found no members") {
		t.Errorf("without records: %v", err)
	}
}
