//go:build full && linux

package hostile

import (
	"strings"
	"testing"
	"time"
)

// HPACK lets a client repeat a header at the cost of a single byte. The member expands each
// repetition in memory, and keeps it for the duration of the call.
func TestHeaderBombs(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 150, files: 20, usual: time.Second}, func() {
		r := c.shake(0)
		define := []byte{0x40} // adds a field to the table, where the newest entry has number 62
		define = append(appendLength(define, 5), "x-bin"...)
		define = append(appendLength(define, 3900), strings.Repeat("A", 3900)...)
		r.open("/replkv.v1.KV/Watch", define...)
		repeat := []byte(strings.Repeat("\xbe", 4000))
		for range 100 {
			r.open("/replkv.v1.KV/Watch", repeat...)
		}
		r.digested()
	})
}
