package shape

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// waiting is how many items are in a queue while it is measured.
const waiting = 100

// line is the range of a queue. The items from low up to high have passed through it.
type line struct {
	name      string
	low, high int
}

func newLine(name string) *line { return &line{name, 1e9, 1e9} }

func (l *line) key(i int) string { return fmt.Sprintf("%s/%012d", l.name, i) }

// queue measures each kind of range operation in a new range, and in one through which -keys items
// have passed.
func queue(r *run) {
	names := r.selected("scan", "reverse", "count", "trim", "txn", "lock")
	fresh := map[string]load.Measure{}
	for _, name := range names {
		fresh[name] = r.rounds(name, newLine(name))
		r.report(name+" passed=0", fresh[name])
	}
	old := newLine("old")
	key := func(i int) string { return old.key(old.low + i) }
	r.fill(r.keys, key)
	r.remove(r.keys, key)
	old.high += r.keys
	for _, name := range names {
		m := r.rounds(name, old)
		r.report(fmt.Sprint(name, " passed=", r.keys), m, against("fresh", m, fresh[name]))
	}
}

// rounds measures one caller that appends an item and removes the oldest one, which it finds with
// the named operation. The items that have passed are always in the way. The queue is empty
// afterwards.
func (r *run) rounds(name string, l *line) load.Measure {
	s, prefix := r.leader, l.name+"/"
	if name == "lock" {
		cycle, end, err := s.Mutex(r.ctx, l.name)
		if !r.check(err) {
			return load.Measure{}
		}
		defer func() { r.check(end()) }()
		return r.loop(name, 1, func(ctx context.Context, _ *load.Caller) error { return cycle(ctx) })
	}
	item := func(i int) string { return l.key(l.high + i) }
	if name == "reverse" {
		item = func(i int) string { return l.key(l.low - 1 - i) }
	}
	r.fill(waiting, item)
	head := 0
	m := r.loop(name, 1, func(ctx context.Context, me *load.Caller) (err error) {
		oldest := item(head)
		tail := item(head + waiting)
		value := r.data.Value(me.Rand)
		head++
		if name != "txn" {
			if err := s.Set(ctx, tail, value); err != nil {
				return err
			}
		}
		found, n := oldest, int64(waiting+1)
		switch name {
		case "trim":
			return s.DeleteRange(ctx, prefix, oldest+"\x00")
		case "count":
			n, err = s.Count(ctx, prefix)
		case "txn":
			found, err = s.SetAndFirst(ctx, tail, value, prefix)
		default:
			found, err = s.First(ctx, prefix, name == "reverse")
		}
		if err == nil && (found != oldest || n != waiting+1) {
			err = fmt.Errorf("found %q among %d items, want %q among %d", found, n, oldest, waiting+1)
		}
		if err != nil {
			return err
		}
		return s.Write(ctx, []string{oldest}, [][]byte{nil})
	})
	r.remove(head+waiting, item) // includes the items of rounds that failed
	if name == "reverse" {
		l.low -= head + waiting
	} else {
		l.high += head + waiting
	}
	return m
}

// beside sets random keys while another caller scans one unrelated key: never, seldom and often.
func beside(r *run) {
	r.fill(r.keys, uuid)
	r.check(r.leader.Set(r.ctx, "other/a", nil))
	for _, c := range r.crowds() {
		var alone load.Measure
		for _, pause := range []time.Duration{0, 500 * time.Millisecond, 5 * time.Millisecond} {
			var scans latencies
			stop := load.Start(r.ctx, min(1, int(pause)), func(ctx context.Context, _ *load.Caller) error {
				r.sleep(pause)
				defer scans.since(time.Now())
				_, err := c.at(0).First(ctx, "other/", false)
				return err
			})
			what := fmt.Sprintf("%s scan_every=%v", c.label, pause)
			m := r.loop(what, c.callers, func(ctx context.Context, me *load.Caller) error {
				return r.set(ctx, c.at(me.Index), me.Rand.IntN(r.keys), me.Rand)
			})
			figures := scans.take("scan") // without the last Scan, which has no load beside it
			_, err := stop()
			if r.check(err); pause == 0 {
				alone = m
			}
			r.report(what, m, against("alone", m, alone), figures)
		}
	}
}
