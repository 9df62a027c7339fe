package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// watches runs many kinds of watches on all members. Some are slow or remote. They continue until the
// cluster is healthy and every watch has reached the last revision. check then validates what each
// of them received.
type watches struct {
	records []*record
	mirror  *mirror
	final   replkv.Revision
	wg      sync.WaitGroup
	enough  context.CancelFunc
	calm    context.CancelFunc
}

func (w *watches) begin(_ context.Context, r *Load) error {
	w.records = []*record{
		{name: "all"}, {name: "all, slow, with previous", slow: true, previous: true},
		{name: "one key", in: replkv.Key("register/1"), previous: true}, {name: "puts", in: replkv.Key("register/2"), puts: true},
		{name: "a range", in: replkv.Prefix(setPrefix), slow: true}, {name: "part of a range", in: replkv.Between("account/1", "list/2"), previous: true},
		{name: "nothing", in: replkv.Prefix("none")}, {name: "wanderer", wander: true},
	}
	watching, enough := context.WithCancel(context.Background())
	busy, calm := context.WithCancel(watching)
	w.enough, w.calm = enough, calm
	for i, rec := range w.records {
		if rec.in.IsZero() {
			rec.in = replkv.All()
		}
		c := r.newCaller()
		rng := r.random(streamClients*2 + uint64(i))
		w.wg.Go(func() { rec.follow(watching, busy, r, rng, c.wander) })
	}
	w.mirror = &mirror{}
	c := r.newClient()
	w.wg.Go(func() { w.mirror.follow(watching, busy, r, c) })
	return nil
}

// wander picks the member to start or continue a watch on. A remote client picks its own.
func (c *client) wander() concurrency.Store {
	c.move()
	db, _ := c.store()
	if stopped(db) {
		return nil
	}
	return db
}

func (w *watches) clients(r *Load) (out []func(context.Context)) {
	out = append(out, func(ctx context.Context) {
		<-ctx.Done()
		w.calm()
	})
	if r.cfg.Compacts {
		c := r.newClient()
		out = append(out, c.compact)
	}
	return out
}

// compact occasionally compacts the history, but keeps up to 50 revisions.
func (c *client) compact(ctx context.Context) {
	for ctx.Err() == nil {
		wait.Pause(ctx, nil, time.Duration(c.rng.IntN(4000))*time.Millisecond)
		member, _ := c.db()
		db := member.(*replkv.DB)
		if rev := db.Status().Revision - replkv.Revision(c.rng.IntN(50)); rev > 1 {
			call, cancel := context.WithTimeout(ctx, c.timeout())
			db.Compact(call, rev)
			cancel()
		}
	}
}

// settle writes a final revision, and waits until all watches have reached it. A write with an
// unknown outcome may still take effect before that revision.
func (w *watches) settle(ctx context.Context, r *Load) {
	defer w.wg.Wait()
	defer w.enough()
	end := &Op{Kind: "end", Puts: map[string]string{"end": ""}}
	if err := r.note(end, func() (err error) {
		end.Revision, err = r.firstUp().Set(ctx, "end", nil)
		return err
	}); err != nil {
		r.fail("the final write: %v", err)
		return
	}
	w.final = end.Revision
	if err := cluster.Poll(cluster.Timeout, func() bool {
		for _, rec := range w.records {
			if rec.at() < w.final {
				return false
			}
		}
		return w.mirror.reached() >= w.final
	}); err != nil {
		r.fail("the watches did not reach the last revision, %d: %v", w.final, err)
	}
	w.enough()
	w.wg.Wait()
	w.mirror.check(ctx, r)
}

// seen returns the events received by the watches on all keys. It is used if the history may have
// been compacted.
func (w *watches) seen() map[replkv.Revision][]replkv.Event {
	events := map[replkv.Revision][]replkv.Event{}
	for _, rec := range w.records {
		if rec.in != replkv.All() || rec.puts {
			continue
		}
		for _, s := range rec.spans {
			for _, c := range s.changes {
				if !c.Progress && events[c.Revision] == nil {
					events[c.Revision] = c.Events
				}
			}
		}
	}
	return events
}

func (w *watches) check(r *Load) {
	if r.past == nil {
		return
	}
	for _, rec := range w.records {
		rec.check(r, reference{r.past.events, r.past.whole(), r.past.start}, w.final)
	}
}

// mirror is a copy of the store's state that WatchSnapshot keeps up to date.
type mirror struct {
	mu    sync.Mutex // protects the fields below
	state map[string]replkv.Item
	at    replkv.Revision
}

func (m *mirror) reached() replkv.Revision {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.at
}

func (m *mirror) follow(ctx, busy context.Context, r *Load, c *client) {
	for ; ctx.Err() == nil; wait.Pause(ctx, nil, 50*time.Millisecond) {
		db := c.wander()
		if db == nil {
			continue
		}
		m.mu.Lock()
		m.state = map[string]replkv.Item{} // WatchSnapshot on the next member starts over with the whole state
		m.mu.Unlock()
		if err := m.loop(ctx, busy, db, c.rng); err != nil && !stopped(db) && !r.excused(err) && ctx.Err() == nil && !errors.Is(err, replkv.ErrNoLeader) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, replkv.ErrCompacted) {
			r.fail("WatchSnapshot: %v", err)
		}
	}
}

func (m *mirror) loop(ctx, busy context.Context, db concurrency.Store, rng *rand.Rand) error {
	for c, err := range replkv.WatchSnapshot(ctx, db, replkv.All(), replkv.WithProgress(200*time.Millisecond)) {
		if err != nil {
			return err
		}
		m.mu.Lock()
		replay(m.state, c.Events)
		m.at = c.Revision
		m.mu.Unlock()
		if rng.IntN(20) == 0 {
			wait.Pause(busy, nil, time.Duration(rng.IntN(500))*time.Millisecond)
		}
	}
	return nil
}

// check compares the mirror with the store's state.
func (m *mirror) check(ctx context.Context, r *Load) {
	state, err := stateAt(ctx, r.firstUp(), m.at)
	if errors.Is(err, replkv.ErrCompacted) {
		return
	}
	if err == nil && len(state) != len(m.state) {
		err = fmt.Errorf("it has %d keys, but the store has %d", len(m.state), len(state))
	}
	for key, it := range state {
		if err == nil && !same(m.state[key], it) {
			err = fmt.Errorf("it has %+v, but the store has %+v", m.state[key], it)
		}
	}
	if err != nil {
		r.fail("the result of WatchSnapshot is wrong at revision %d: %v", m.at, err)
	}
}

func stateAt(ctx context.Context, db concurrency.Store, rev replkv.Revision) (map[string]replkv.Item, error) {
	state := map[string]replkv.Item{}
	for item, err := range db.Scan(ctx, replkv.All(), replkv.AtRevision(rev)) {
		if err != nil {
			return nil, err
		}
		state[item.Key] = item
	}
	return state, nil
}
