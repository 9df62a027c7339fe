package sim

import (
	"testing"
	"time"
)

func TestLifetimeHasBothBounds(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	l := lifetime{key: "k", earliest: at(10), latest: at(20)}
	for _, tt := range []struct {
		there           bool
		asked, answered int64
		ok              bool
	}{{true, 5, 6, true}, {false, 8, 9, false}, {false, 9, 10, true}, {true, 20, 30, true}, {true, 22, 23, false}} {
		if err := l.judge(tt.there, at(tt.asked), at(tt.answered)); (err == nil) != tt.ok {
			t.Errorf("judge for %+v = %v, want accepted = %v", tt, err, tt.ok)
		}
	}
}
