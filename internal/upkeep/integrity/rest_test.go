package integrity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/member/transfer"
)

type peersAwaitingFirstCheck struct {
	Peers
	pending bool
}

func (p peersAwaitingFirstCheck) FirstCheckPending() bool { return p.pending }

func TestOnlyAQuietFirstComparisonSkipsItsRest(t *testing.T) {
	for _, pending := range []bool{false, true} {
		for _, busy := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := newComparer(&Config{Peers: peersAwaitingFirstCheck{pending: pending}}, &transfer.Rate{PerSecond: scrubBytesPerSecond}, nil)
				slice := &round{answers: []answer{{idle: false}}, took: 10 * time.Millisecond}
				slice.own.bytes = scrubBytesPerSecond
				began := time.Now()
				for range 3 {
					c.rest(t.Context(), &itemWalk{}, slice, busy)
				}
				if rested := time.Since(began); (rested == 0) != (pending && !busy) {
					t.Errorf("on trial: %v, busy: %v: it has rested for %v", pending, busy, rested)
				}
			})
		}
	}
}
