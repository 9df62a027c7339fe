//go:build full && linux

package hostile

import (
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A client starts scans and never reads their results.
func TestUnreadScans(t *testing.T) {
	c := start(t)
	c.fill(500, 8000)
	c.survives(bounds{memory: 1400, files: 20, usual: time.Second}, func() {
		together(5, func(int) {
			kv := replkvv1.NewKVClient(c.dial(0))
			for range 900 {
				if _, err := kv.Scan(t.Context(), &replkvv1.ScanRequest{Range: &replkvv1.Range{Open: true}}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	})
}
