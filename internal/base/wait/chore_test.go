package wait

import (
	"testing"
	"testing/synctest"
)

func TestChore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, finish := NewChore(), make(chan struct{})
		go c.Run(t.Context(), func() { <-finish })
		for range 3 { // the first request begins the work, and the others count as one
			c.Ask()
			synctest.Wait()
		}
		for run := range 2 {
			if !c.Pending() {
				t.Fatalf("nothing is pending during run %d", run)
			}
			finish <- struct{}{}
			synctest.Wait()
		}
		if c.Pending() {
			t.Error("a third run is pending")
		}
	})
}
