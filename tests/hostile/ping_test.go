//go:build full && linux

package hostile

import (
	"testing"
	"time"
)

// A client sends pings and settings, all of which require a response, and reconnects whenever the
// member closes the connection.
func TestPings(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 100, files: 20, usual: time.Second}, func() {
		together(4, func(int) {
			for range 50 {
				r := c.shake(0)
				for range 2000 {
					r.frame(framePing, 0, 0, make([]byte, 8))
					r.frame(frameSettings, 0, 0, nil)
				}
				r.send()
				r.conn.Close()
			}
		})
	})
}
