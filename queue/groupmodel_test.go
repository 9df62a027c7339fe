package queue_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// TestGroupsFollowModel takes random steps, and lets the queue come to rest after each. The attempts
// that then run must be exactly those that the model expects. Updates stay open for several steps,
// so they do not commit in the order in which they began.
func TestGroupsFollowModel(t *testing.T) {
	for i := range sweep.Size(2, 40) {
		seed := sweep.Seed() + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newGroupModel(t, seed).run(sweep.Size(200, 600)) })
		})
	}
}

const modelLeaseTTL = 2 * time.Second

// delivery is the value of a job in the model.
type delivery struct {
	Group int
	N     int
}

type modelJob struct {
	delivery
	id string
}

// modelGroup is what the model expects of a group.
type modelGroup struct {
	jobs    []modelJob
	running bool // the first job
	paused  bool
}

// openAttempt is a call of the job's function, which waits for the test to say what it does.
type openAttempt struct {
	ctx     context.Context
	job     *queue.Job[delivery]
	process int
	end     chan func() error
}

// openUpdate has added its jobs, and commits when commit is closed.
type openUpdate struct {
	jobs   []modelJob
	commit chan struct{}
	done   chan error
}

type groupModel struct {
	t       *testing.T
	rng     *rand.Rand
	cluster *replkvtest.Cluster
	q       queue.Queue[delivery]
	conns   [2]*client.Client
	workers sync.WaitGroup

	groups  [3]modelGroup
	dead    []modelJob
	paused  bool
	added   int
	updates []*openUpdate

	mu       sync.Mutex // protects attempts
	attempts map[delivery]*openAttempt
}

func newGroupModel(t *testing.T, seed uint64) *groupModel {
	c := replkvtest.NewCluster(t, 1)
	return &groupModel{
		t:       t,
		rng:     rand.New(rand.NewPCG(seed, 0)),
		cluster: c,
		q: queue.Queue[delivery]{
			Store:       c.DB(0),
			Prefix:      "q/",
			MaxAttempts: 1000,
			LeaseTTL:    modelLeaseTTL,
			Backoff:     func(int) time.Duration { return 0 },
			OnFailure:   func(queue.Failure) {},
		},
		attempts: map[delivery]*openAttempt{},
	}
}

func (m *groupModel) run(steps int) {
	m.t.Cleanup(m.workers.Wait)
	for process := range m.conns {
		m.start(process)
	}
	choices := []func(){m.begin, m.begin, m.commit, m.commit, m.end, m.end, m.end, m.end, m.end, m.remove, m.retry, m.pauseGroup}
	for range steps {
		switch n := m.rng.IntN(100); {
		case n < 2:
			m.kill()
		case n < 4, m.paused && n < 20:
			m.pause(!m.paused)
		default:
			choices[m.rng.IntN(len(choices))]()
		}
		m.compare()
	}
	m.drain()
}

func (m *groupModel) start(process int) {
	q := m.q
	m.conns[process] = m.cluster.Client()
	q.Store = m.conns[process]
	m.workers.Go(func() {
		q.Work(m.t.Context(), len(m.groups), func(ctx context.Context, job *queue.Job[delivery]) error {
			a := &openAttempt{
				ctx:     ctx,
				job:     job,
				process: process,
				end:     make(chan func() error, 1),
			}
			m.mu.Lock()
			if m.attempts[job.Value] != nil {
				m.t.Errorf("%+v runs twice at once", job.Value)
			}
			m.attempts[job.Value] = a
			m.mu.Unlock()
			select {
			case end := <-a.end:
				return end()
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
}

// take returns the attempt of a group, which then no longer counts as running.
func (m *groupModel) take(g *modelGroup) *openAttempt {
	m.mu.Lock()
	defer m.mu.Unlock()
	g.running = false
	defer delete(m.attempts, g.jobs[0].delivery)
	return m.attempts[g.jobs[0].delivery]
}

func (m *groupModel) compare() {
	time.Sleep(time.Second / 2)
	var want []delivery
	var jobs int64
	for i := range m.groups {
		g := &m.groups[i]
		g.running = g.running || len(g.jobs) > 0 && !g.paused && !m.paused
		if g.running {
			want = append(want, g.jobs[0].delivery)
		}
		jobs += int64(len(g.jobs))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	got := slices.SortedFunc(maps.Keys(m.attempts), func(a, b delivery) int { return a.Group - b.Group })
	if !slices.Equal(got, want) {
		m.t.Fatalf("the jobs that run are %+v, want %+v", got, want)
	}
	for job, a := range m.attempts {
		if a.ctx.Err() != nil {
			m.t.Fatalf("the context of %+v has ended: %v", job, context.Cause(a.ctx))
		}
	}
	n, err := m.q.Counts(m.t.Context())
	if n.Ready+n.Delayed+n.Running != jobs || n.Dead != int64(len(m.dead)) || err != nil {
		m.t.Fatalf("the counts are %+v, %v; want %d jobs and %d dead letters", n, err, jobs, len(m.dead))
	}
}

func (m *groupModel) anyGroup() *modelGroup { return &m.groups[m.rng.IntN(len(m.groups))] }

func (m *groupModel) begin() {
	u := &openUpdate{
		jobs:   make([]modelJob, 1+m.rng.IntN(3)),
		commit: make(chan struct{}),
		done:   make(chan error, 1),
	}
	for i := range u.jobs {
		m.added++
		u.jobs[i].Group = m.rng.IntN(len(m.groups))
		u.jobs[i].N = m.added
	}
	m.updates = append(m.updates, u)
	m.workers.Go(func() {
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Hour)
		defer cancel()
		_, err := m.q.Store.Update(ctx, func(tx *kv.Tx) (err error) {
			for i := 0; i < len(u.jobs) && err == nil; i++ {
				job := &u.jobs[i]
				job.id, err = m.q.EnqueueIn(tx, job.delivery, queue.Group(fmt.Sprint(job.Group)))
			}
			select {
			case <-u.commit:
			case <-ctx.Done():
			}
			return err
		})
		u.done <- err
	})
}

func (m *groupModel) commit() {
	if len(m.updates) == 0 {
		return
	}
	i := m.rng.IntN(len(m.updates))
	u := m.updates[i]
	m.updates = slices.Delete(m.updates, i, i+1)
	close(u.commit)
	must(m.t, <-u.done)
	for _, job := range u.jobs {
		m.enqueued(job)
	}
}

func (m *groupModel) enqueued(job modelJob) {
	g := &m.groups[job.Group]
	g.jobs = append(g.jobs, job)
}

// end lets an attempt return.
func (m *groupModel) end() {
	g := m.anyGroup()
	if !g.running {
		return
	}
	a := m.take(g)
	switch m.rng.IntN(6) {
	case 0:
		a.end <- func() error { return errors.New("fails") }
		return
	case 1:
		m.dead = append(m.dead, g.jobs[0])
		a.end <- func() error { return queue.ErrPermanent }
	case 2, 3:
		m.finish(a)
		fallthrough
	default:
		a.end <- func() error { return nil }
	}
	g.jobs = g.jobs[1:]
}

func (m *groupModel) finish(a *openAttempt) {
	_, err := m.q.Store.Update(a.ctx, a.job.Finish)
	must(m.t, err)
}

// remove aborts a job, wherever it is.
func (m *groupModel) remove() {
	g := m.anyGroup()
	if len(g.jobs) == 0 {
		return
	}
	i := m.rng.IntN(min(len(g.jobs), 3))
	var a *openAttempt
	if i == 0 && g.running {
		a = m.take(g)
	}
	must(m.t, m.q.Abort(m.t.Context(), g.jobs[i].id))
	g.jobs = slices.Delete(g.jobs, i, i+1)
	if a != nil {
		wantLost(m.t, a.ctx)
	}
}

func (m *groupModel) retry() {
	if len(m.dead) > 0 {
		must(m.t, m.q.Retry(m.t.Context(), m.dead[0].id))
		m.enqueued(m.dead[0])
		m.dead = m.dead[1:]
	}
}

func (m *groupModel) pause(on bool) {
	m.paused = on
	if on {
		must(m.t, m.q.Pause(m.t.Context()))
	} else {
		must(m.t, m.q.Resume(m.t.Context()))
	}
}

func (m *groupModel) pauseGroup() { m.setPaused(m.rng.IntN(len(m.groups)), m.rng.IntN(3) == 0) }

func (m *groupModel) setPaused(group int, on bool) {
	m.groups[group].paused = on
	if on {
		must(m.t, m.q.PauseGroup(m.t.Context(), fmt.Sprint(group)))
	} else {
		must(m.t, m.q.ResumeGroup(m.t.Context(), fmt.Sprint(group)))
	}
}

// kill replaces a process. Some of its jobs have just called Finish, and so leave their turns behind.
func (m *groupModel) kill() {
	victim := m.rng.IntN(len(m.conns))
	m.mu.Lock()
	attempts := maps.Clone(m.attempts)
	m.mu.Unlock()
	for i := range m.groups {
		g := &m.groups[i]
		if !g.running || attempts[g.jobs[0].delivery].process != victim {
			continue
		}
		if a := m.take(g); m.rng.IntN(2) == 0 {
			m.finish(a)
			g.jobs = g.jobs[1:]
		}
	}
	must(m.t, m.conns[victim].Close())
	time.Sleep(2 * modelLeaseTTL)
	m.compare() // before a new worker repairs anything
	m.start(victim)
}

// drain runs all jobs, after which only the keys of the workers may be left.
func (m *groupModel) drain() {
	m.pause(false)
	for i := range m.groups {
		m.setPaused(i, false)
	}
	busy := func(g modelGroup) bool { return len(g.jobs) > 0 }
	for len(m.updates)+len(m.dead) > 0 || slices.ContainsFunc(m.groups[:], busy) {
		m.commit()
		m.retry()
		m.compare()
		m.end()
		m.compare()
	}
	for item, err := range m.q.Store.Scan(m.t.Context(), kv.Prefix("q/").Before("q/workers/")) {
		m.t.Errorf("key %q is left, %v", item.Key, err)
	}
}
