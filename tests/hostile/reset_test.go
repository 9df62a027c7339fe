//go:build full && linux

package hostile

import (
	"encoding/binary"
	"testing"
	"time"
)

// A client starts calls and immediately resets them, so that the limit on concurrent calls never
// takes effect (CVE-2023-44487).
func TestResetStreams(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 200, files: 20, usual: time.Second}, func() {
		together(4, func(int) {
			r := c.shake(0)
			for range 200 {
				for range 100 {
					stream := r.open("/replkv.v1.KV/Revision")
					r.frame(frameData, endStream, stream, part(0, 0))
					r.frame(frameReset, 0, stream, binary.BigEndian.AppendUint32(nil, 8)) // CANCEL
				}
				if !r.send() {
					return
				}
			}
			r.digested()
		})
	})
}
