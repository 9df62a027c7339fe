//go:build full && linux

package hostile

import (
	"testing"
	"time"
)

// Clients start requests of the maximum size on every available stream, but never finish any.
func TestUnfinishedRequests(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 700, files: 20, usual: time.Second}, func() {
		together(2, func(int) {
			r := c.shake(0)
			for range 900 {
				stream := r.open("/replkv.v1.KV/Write")
				message := part(4<<20-1, 1<<20)
				for len(message) > 0 {
					n := min(len(message), 16<<10)
					r.frame(frameData, 0, stream, message[:n])
					message = message[n:]
				}
				if !r.send() {
					return
				}
			}
			r.digested()
		})
	})
}

// Clients send each of their requests one byte at a time, with long pauses.
func TestSlowRequests(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 200, files: 20, usual: time.Second}, func() {
		together(4, func(int) {
			r := c.shake(0)
			for range 900 {
				r.frame(frameData, 0, r.open("/replkv.v1.KV/Set"), part(100, 0))
			}
			for range 3 {
				for stream := uint32(1); stream < r.next; stream += 2 {
					r.frame(frameData, 0, stream, []byte{0})
				}
				r.digested()
				time.Sleep(300 * time.Millisecond) // deliberately slow
			}
		})
	})
}
