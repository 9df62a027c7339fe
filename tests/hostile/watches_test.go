//go:build full && linux

package hostile

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A client starts thousands of watches on all keys, and reads none of them while large values are
// being written.
func TestUnreadWatches(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 1400, files: 20, usual: time.Second}, func() {
		together(4, func(int) {
			kv := replkvv1.NewKVClient(c.dial(0))
			for range 900 {
				if _, err := kv.Watch(t.Context(), &replkvv1.WatchRequest{Range: &replkvv1.Range{Open: true}}); err != nil {
					t.Error(err)
					return
				}
			}
		})
		c.fill(100, 256<<10)
	})
}

// Ten thousand watches ask for progress reports every 10 ms.
func TestPromptWatches(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 700, files: 20, usual: time.Second}, func() {
		var heard atomic.Int64
		var begun sync.WaitGroup
		together(11, func(int) {
			kv := replkvv1.NewKVClient(c.dial(0))
			for range 900 {
				w, err := kv.Watch(t.Context(), &replkvv1.WatchRequest{Range: &replkvv1.Range{Open: true, From: []byte("z")}, ProgressMs: 10})
				if err != nil {
					t.Error(err)
					return
				}
				begun.Add(1)
				go func() {
					_, err := w.Recv() // confirms the watch, and is not a notification
					begun.Done()
					for err == nil {
						if _, err = w.Recv(); err == nil {
							heard.Add(1)
						}
					}
				}()
			}
		})
		begun.Wait()
		// Notifications that were sent earlier may still arrive, so the measurement takes several seconds.
		began, before := time.Now(), heard.Load()
		time.Sleep(4 * time.Second)
		if rate := float64(heard.Load()-before) / time.Since(began).Seconds(); rate > 15_000 {
			t.Errorf("%.0f notifications in a second, want about 5,000", rate)
		}
	})
}

// Watches that start at the oldest revision make the member read its entire history, although
// nothing in it matches.
func TestHistoryWatches(t *testing.T) {
	c := start(t)
	c.fillSmall(100_000)
	c.survives(bounds{memory: 500, files: 20, usual: time.Second}, func() {
		kv, after := replkvv1.NewKVClient(c.dial(0)), int64(1)
		for range 200 {
			if _, err := kv.Watch(t.Context(), &replkvv1.WatchRequest{Range: &replkvv1.Range{Open: true, From: []byte("z")}, AfterRevision: &after}); err != nil {
				t.Fatal(err)
			}
		}
	})
}
