//go:build full && linux

package hostile

import (
	"fmt"
	"net"
	"testing"
	"time"
)

// Connections that never carry any data must not use up the descriptors that the store needs.
func TestIdleConnections(t *testing.T) {
	c := start(t, filesEnv+"=300")
	c.survives(bounds{memory: 100, files: 100, usual: time.Second}, func() {
		for i := range 1500 {
			c.connect(i % members)
		}
	})
}

// The application's listener has no limit, and connections use up all descriptors. The member must
// still be able to open the files that its writes need.
func TestOutOfDescriptors(t *testing.T) {
	c := start(t, filesEnv+"=300", unlimitedEnv+"=yes")
	kv := c.client(c.addrs...)
	if _, err := kv.Set(t.Context(), "k", nil); err != nil { // opens the client's connections
		t.Fatal(err)
	}
	for i := range members * 300 {
		c.connect(i % members)
	}
	value := make([]byte, 256<<10)
	for i := range 200 { // enough to fill several memtables and tables
		if _, err := kv.Set(t.Context(), fmt.Sprint(i), value); err != nil {
			t.Fatal(err)
		}
	}
	for i := range members {
		c.files(i) // fails if the member's process has exited
	}
}

// connect opens a connection to a member without sending anything.
func (c *cluster) connect(member int) net.Conn {
	c.t.Helper()
	conn, err := net.DialTimeout("tcp", c.addrs[member], 5*time.Second)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	return conn
}
