package liveness

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Member is how an observer reaches a member. Its functions must return when ctx is done.
type Member struct {
	ID     string
	Well   bool // see Trace
	Write  func(ctx context.Context) error
	Status func(ctx context.Context) Status // zero if the member does not answer
}

// Status is what a member reports.
type Status struct {
	Healthy       bool
	Term, Applied uint64
}

// Observe writes through all members and asks them for their verdicts, during a fault that has just
// begun. It returns once writes have resumed or should have. If no member is well, it returns when
// the members have had twice the time to admit that.
func Observe(ctx context.Context, limits Limits, members []Member) *Record {
	o := &observer{began: time.Now(), record: Record{Limits: limits, Traces: make([]Trace, len(members))}}
	longest := limits.Resume + 2*streak*limits.Normal
	if o.majority = slices.ContainsFunc(members, func(m Member) bool { return m.Well }); !o.majority {
		longest = 2*limits.Admit + 2*limits.Normal
	}
	ctx, o.stop = context.WithTimeout(ctx, longest)
	defer o.stop()
	for i, m := range members {
		o.record.Traces[i] = Trace{ID: m.ID, Well: m.Well}
	}
	var wg sync.WaitGroup
	for i, m := range members {
		t := &o.record.Traces[i]
		wg.Go(func() { repeat(ctx, limits.Normal/4, func() { o.write(ctx, m, t) }) })
		wg.Go(func() { o.ask(ctx, m, t) })
	}
	<-ctx.Done()
	length := time.Since(o.began)
	wg.Wait()
	o.record.Length = length
	return &o.record
}

type observer struct {
	began    time.Time
	majority bool // some members are well
	stop     context.CancelFunc

	mu     sync.Mutex // protects the traces
	record Record
}

func (o *observer) write(ctx context.Context, m Member, t *Trace) {
	ctx, cancel := context.WithTimeout(ctx, o.record.Normal)
	defer cancel()
	w := Write{Began: time.Since(o.began)}
	w.Err = m.Write(ctx)
	w.Ended = time.Since(o.began)
	o.mu.Lock()
	defer o.mu.Unlock()
	t.Writes = append(t.Writes, w)
	if _, resumed := o.record.Resumed(); resumed && o.majority {
		o.stop()
	}
}

func (o *observer) ask(ctx context.Context, m Member, t *Trace) {
	var last Status // the first one with the highest applied index
	repeat(ctx, o.record.Normal/16, func() {
		asked, s := time.Since(o.began), m.Status(ctx)
		o.mu.Lock()
		defer o.mu.Unlock()
		if s.Healthy {
			t.Healthy = append(t.Healthy, asked)
		}
		if s.Applied > last.Applied {
			if last.Term > 0 && s.Term > last.Term {
				t.NewLeaders = append(t.NewLeaders, asked)
			}
			last = s
		}
	})
}

// repeat calls f at most once per period, until ctx is done.
func repeat(ctx context.Context, period time.Duration, f func()) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for ctx.Err() == nil {
		f()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}
