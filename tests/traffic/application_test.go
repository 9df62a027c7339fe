package traffic

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// A pattern says where new keys go.
type pattern string

const (
	ascending  pattern = "ascending"
	descending pattern = "descending"
	scattered  pattern = "scattered"
	tenants    pattern = "tenants" // ascending below each of several prefixes
)

var patterns = []pattern{descending, scattered, tenants}

func oldKey(i int) string { return fmt.Sprintf("t%d/%06d", i%4, i) }

func (s *scene) newKey(p pattern) string {
	switch p {
	case descending:
		return fmt.Sprintf("a/%06d", 999_999-s.calls)
	case scattered:
		return fmt.Sprintf("%s+%d", oldKey(s.random.IntN(s.records)), s.calls)
	case tenants:
		return fmt.Sprintf("t%d/new%06d", s.random.IntN(4), s.calls)
	}
	return fmt.Sprintf("z/%06d", s.calls)
}

// stable is how many of the old records, counted from the last, the traffic leaves alone.
const stable = 20

// A stream is one kind of call. next makes its random choices, and returns the call.
type stream struct {
	perSecond int
	next      func() func() error
}

func (s *scene) streams() []stream {
	anyOld := func() string { return oldKey(s.hot + s.random.IntN(s.records-s.hot-stable)) }
	inserts, jobs := s.inserts, 20
	if s.story.jobs {
		inserts, jobs = jobs, inserts
	}
	hotRate := 200
	if s.story.indexed && s.members > 1 { // each write reads the record first, so more would queue up even without an operation
		hotRate = 25
	}
	all := []stream{
		{inserts, func() func() error { return s.write(s.anyMember(), s.newKey(ascending), write{}) }},
		{inserts / 2, func() func() error { return s.write(s.anyMember(), s.newKey(s.pattern), write{}) }},
		{40, func() func() error { return s.write(s.anyMember(), anyOld(), write{}) }},
		{10, func() func() error { return s.write(s.anyMember(), anyOld(), write{deleted: true}) }},
		{20, func() func() error { return s.write(s.anyMember(), s.newKey(scattered), write{expires: true}) }},
		{hotRate, func() func() error { return s.write(s.leader, oldKey(s.calls%s.hot), write{}) }},
		{jobs, s.enqueue},
		{20, s.get},
	}
	for _, w := range s.story.writers {
		all = append(all, w(s))
	}
	if s.compacting {
		all = append(all, stream{10, func() func() error { return s.compact }})
	}
	return all
}

func (s *scene) anyMember() kv.Store { return s.cluster.DB(s.random.IntN(s.members)) }

// startTraffic starts each call at its time, whether or not earlier calls have returned.
func (s *scene) startTraffic() (stop func()) {
	streams := s.streams()
	due := make([]time.Time, len(streams))
	for i, st := range streams {
		due[i] = time.Now().Add(time.Duration(s.random.IntN(1000/st.perSecond)) * time.Millisecond)
	}
	ctx, cancel := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(roundTrip / 2) {
			for i, st := range streams {
				for ; !due[i].After(time.Now()); due[i] = due[i].Add(time.Second / time.Duration(st.perSecond)) {
					s.calls++
					call := st.next()
					wg.Go(func() {
						if err := call(); err != nil {
							s.Errorf("a call of the traffic has failed: %v", err)
						}
					})
				}
			}
		}
	})
	time.Sleep(2 * roundTrip) // until the first writes commit
	return func() {
		cancel()
		wg.Wait()
	}
}

func (s *scene) write(store kv.KV, key string, w write) func() error {
	w.call = s.calls
	set, remove := s.plain(store).Set, s.plain(store).Delete
	if s.story.indexed {
		table := s.indexed(store, s.story.declared[s.random.IntN(2)]...)
		set, remove = table.Set, table.Delete
	}
	var opts []kv.SetOption
	if w.expires {
		opts = append(opts, kv.TTL(2*kv.MinLeaseTTL))
	}
	return func() (err error) {
		if w.deleted {
			var res kv.DeleteResult
			res, err = remove(s.Context(), key)
			w.rev = res.Revision
		} else {
			w.rev, err = set(s.Context(), key, order{ID: key, Write: w.call}, opts...)
		}
		if errors.Is(err, kv.ErrUnknownIndex) && s.story.refuses {
			return nil
		}
		if s.lacksList(err) || (errors.Is(err, kv.ErrLeaseNotFound) && w.expires && s.story.resets) {
			return nil
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil && w.rev > s.latest[key].rev {
			s.latest[key] = w
		}
		return err
	}
}

// get reads a record, which may have been deleted.
func (s *scene) get() func() error {
	table := s.plain(s.anyMember())
	key := oldKey(s.random.IntN(s.records))
	return func() error {
		return timed("Get", slowestRead, func() error {
			if _, err := table.Get(s.Context(), key); !errors.Is(err, kv.ErrNotFound) {
				return err
			}
			return nil
		})
	}
}

// enqueue adds a job with a positive value. Some are delayed.
func (s *scene) enqueue() func() error {
	q, job := s.queue(s.anyMember()), s.calls
	delay := queue.Delay(time.Duration(s.random.IntN(2)) * time.Hour)
	return func() error { return errOf(q.Enqueue(s.Context(), job, delay)) }
}

// compact keeps the history for only a little longer than a transaction takes.
func (s *scene) compact() error {
	rev := s.leader.Status().Revision
	time.Sleep(time.Duration(3*s.members) * roundTrip)
	if err := s.leader.Compact(s.Context(), rev); !errors.Is(err, kv.ErrCompacted) {
		return err
	}
	return nil
}
