package shape

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"

	"github.com/replkv/replkv/bench/load"
)

// basic gets and sets uniformly chosen keys.
func basic(r *run) {
	r.fill(r.keys, uuid)
	for _, name := range r.selected("get", "set") {
		for _, c := range r.crowds() {
			what := name + " " + c.label
			m := r.loop(what, c.callers, func(ctx context.Context, me *load.Caller) error {
				if name == "get" {
					return r.get(ctx, c.at(me.Index), me.Rand.IntN(r.keys))
				}
				return r.set(ctx, c.at(me.Index), me.Rand.IntN(r.keys), me.Rand)
			})
			trips := ""
			if r.rtt > 0 {
				trips = fmt.Sprintf("p50/rtt=%.2f", m.P50Micros/float64(r.rtt.Microseconds()))
			}
			r.report(what, m, trips)
		}
	}
}

// grow sets new random keys with 512 callers, a tenth of -keys at a time, and another tenth after a
// restart. With "-ops bulk", the tenths between the first and the last are written in transactions.
func grow(r *run) {
	bulk := r.ops != "" && r.selected("bulk") != nil
	tenth := r.keys / 10
	var first load.Measure
	for part := range 11 {
		from := part * tenth
		if bulk && part > 0 && part < 9 {
			r.fill(tenth, func(i int) string { return uuid(from + i) })
			continue
		}
		if part == 10 && !r.restart() {
			return
		}
		m := r.timed(tenth, func() {
			r.each(512, tenth, func(ctx context.Context, i int, rng *rand.Rand) error { return r.set(ctx, r.leader, from+i, rng) })
		})
		if part == 0 {
			first = m
		}
		r.report(fmt.Sprint("keys=", from+tenth), m, against("first", m, first))
	}
}

// counter changes one key with Set, with an atomic add, and with Update. It reports which part of
// the calls the slowest member got, and checks the sum.
func counter(r *run) {
	const key = "counter"
	for _, c := range r.crowds() {
		var set load.Measure
		for _, name := range r.selected("set", "add", "update") {
			if _, adds := r.leader.(Adder); name == "add" && !adds {
				continue
			}
			r.check(r.leader.Set(r.ctx, key, []byte("0")))
			var runs atomic.Int64
			done := make([]atomic.Int64, min(c.callers, len(c.stores)))
			what := name + " " + c.label
			m := r.loop(what, c.callers, func(ctx context.Context, me *load.Caller) (err error) {
				switch s := c.at(me.Index); name {
				case "set":
					err = s.Set(ctx, key, []byte("100000"))
				case "add":
					err = s.(Adder).Add(ctx, key, 1)
				default:
					err = s.Update(ctx, key, func(old []byte) []byte {
						runs.Add(1)
						n, _ := strconv.ParseInt(string(old), 10, 64) // the sum is checked below
						return strconv.AppendInt(nil, n+1, 10)
					})
				}
				done[me.Index%len(done)].Add(1)
				return err
			})
			var calls, least int64
			for i := range done {
				n := done[i].Load()
				if calls += n; i == 0 || n < least {
					least = n
				}
			}
			var more []string
			if name == "set" {
				set = m
			} else if set.Ops > 0 {
				more = append(more, against("set", m, set))
			}
			if name == "update" {
				more = append(more, fmt.Sprintf("runs/commit=%.1f", float64(runs.Load())/float64(calls)))
			}
			if len(done) > 1 {
				more = append(more, fmt.Sprintf("least_share=%.2f", float64(least)/float64(calls)))
			}
			r.report(what, m, more...)
			if sum, err := r.leader.Get(r.ctx, key); r.check(err) && name != "set" && m.Errors == 0 && string(sum) != fmt.Sprint(calls) {
				r.fail(fmt.Errorf("the counter is %s after %d calls", sum, calls))
			}
		}
	}
}
