package sim

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tests/sim/kube"
)

// reaction is what a program does on SIGTERM.
type reaction string

const (
	shutsDown reaction = "calls Shutdown"
	exits     reaction = "exits"
	ignores   reaction = "runs until it is killed"
)

const (
	shutdownLimit = 25 * time.Second // as in "replkv serve" and in the recipe
	maxCrash      = 8 * time.Second  // a container that crashes does so within this time
)

// container is one run of a pod's program.
type container struct {
	db      *replkv.DB
	ctx     context.Context // done when the container has ended
	end     context.CancelFunc
	crashes time.Time // if its pod is in a crash loop

	mu         sync.Mutex // protects the fields below
	probes     kube.Readiness
	readySince time.Time
}

func (c *container) hasExited() bool { return c.ctx.Err() != nil }

func (c *container) readiness() (ready bool, lasted time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.probes.Ready {
		return false, 0
	}
	return true, time.Since(c.readySince)
}

func (o *orchestrator) start(p *pod) {
	o.r.log.add(p.member.ID, "opens at %s", p.addr)
	if err := o.c.Open(p.number); err != nil {
		o.r.fail("%s does not start: %v", p.member.ID, err)
		return
	}
	c := &container{db: p.member.DB(), crashes: time.Now().Add(o.within(maxCrash))}
	c.ctx, c.end = context.WithCancel(context.Background())
	p.container, p.started = c, true
	first := o.within(o.set.Readiness.Period)
	o.jobs.Go(func() { o.probe(c, p.member.ID, first) })
}

// probe asks /readyz until the container ends. A kubelet may probe out of turn while a container is
// not ready.
func (o *orchestrator) probe(c *container, id string, next time.Duration) {
	probe, handler := o.set.Readiness, c.db.HealthHandler()
	for state := (kube.Readiness{}); ; next = probe.Period {
		if o.eager && !state.Ready {
			next = 3 * round
		}
		if pause(c.ctx, next); c.hasExited() {
			return
		}
		ctx, cancel := context.WithTimeout(c.ctx, probe.Timeout)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/readyz", nil))
		passed, was := w.Code == http.StatusOK && ctx.Err() == nil, state.Ready
		cancel()
		if passed {
			o.judge.served(c.db)
		}
		state = probe.After(state, passed)
		c.mu.Lock()
		if c.probes = state; state.Ready != was {
			c.readySince = time.Now()
			o.note("%s is ready: %v", id, state.Ready)
		}
		c.mu.Unlock()
	}
}

func (o *orchestrator) shutDown(p *pod) {
	c, ordinary := p.container, o.judge.strict
	o.jobs.Go(func() {
		defer c.end()
		ctx, cancel := context.WithTimeout(c.ctx, shutdownLimit)
		defer cancel()
		if err := c.db.Shutdown(ctx); err != nil {
			o.r.count(countFailedStops)
			o.note("Shutdown of %s: %v", p.member.ID, err)
			if ordinary && errors.Is(err, replkv.ErrNoSuccessor) {
				o.r.fail("no successor for %s in an ordinary step: %v", p.member.ID, err)
			}
		}
	})
}

// kill ends a pod's container, if it has one.
func (o *orchestrator) kill(p *pod) {
	c := p.container
	if c == nil {
		return
	}
	if p.container = nil; c.hasExited() {
		p.member.Down = true
	} else {
		o.c.Crash(p.number)
	}
	c.end()
	o.judge.ended(p.member.ID)
}
