package consensus

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFreshness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f freshness
		if f.within(time.Hour, 100) {
			t.Fatal("the state counts as fresh without a read index")
		}
		f.note(readPoint{time.Now(), 10, 1}, 9) // not applied yet
		time.Sleep(time.Second)
		if f.within(time.Hour, 9) {
			t.Fatal("the state counts as fresh before the index is applied")
		}
		f.note(readPoint{time.Now(), 20, 1}, 9) // must not replace the one that is waiting
		if !f.within(time.Second, 10) || f.within(time.Second-1, 10) {
			t.Fatal("the age must count from the request, not from the answer")
		}
		f.note(readPoint{time.Now(), 20, 1}, 20)
		time.Sleep(time.Second)
		if !f.within(time.Second, 20) || f.within(time.Second-1, 20) {
			t.Fatal("the newest answer must be used")
		}
		f.note(readPoint{time.Now().Add(-time.Minute), 15, 1}, 20) // arrived late, and is older than the last one
		if !f.within(time.Second, 20) {
			t.Fatal("an older answer replaced a newer one")
		}
	})
}
