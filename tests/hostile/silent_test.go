//go:build full && linux

package hostile

import (
	"testing"
	"time"
)

// Connections that complete their handshake and then send nothing look like idle clients.
func TestSilentConnections(t *testing.T) {
	c := start(t, filesEnv+"=300")
	c.survives(bounds{memory: 100, files: 100, usual: time.Second}, func() {
		for i := range 900 {
			c.shake(i % members)
		}
	})
}
