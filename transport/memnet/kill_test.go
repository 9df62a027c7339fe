package memnet

import (
	"net"
	"testing"
)

// Once one connection has shown that a host was killed, no other one delivers anything from it.
func TestKillEndsAllConnectionsAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T, n *Network) {
		l, err := n.Listen("b:1")
		if err != nil {
			t.Fatal(err)
		}
		var clients, servers [2]net.Conn
		for i := range clients {
			if clients[i], err = n.Dialer("a")(t.Context(), "b:1"); err != nil {
				t.Fatal(err)
			}
			if servers[i], err = l.Accept(); err != nil {
				t.Fatal(err)
			}
		}
		// Kill is held up at the second connection until this function returns.
		servers[1].(*conn).once.Do(func() {
			go n.Kill("b")
			if _, err := clients[0].Read(make([]byte, 1)); err == nil {
				t.Error("the first connection has not failed")
			}
			_, _ = servers[1].Write([]byte("x"))
			if _, err := clients[1].Read(make([]byte, 1)); err == nil {
				t.Error("the killed host has answered on the second connection")
			}
		})
	})
}
