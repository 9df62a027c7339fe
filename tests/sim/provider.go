package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

var (
	errRefused = errors.New("the bucket refuses to delete")
	errExited  = errors.New("the process has ended")
)

// provider makes the run's bucket as slow and as unreliable as a remote one.
type provider struct {
	r                   *run
	roundTrip           time.Duration // the longest
	leastBase, mostBase time.Duration // how long the upload of a base takes
	listsLate, unsorted bool

	mu         sync.Mutex // protects the fields below
	rng        *rand.Rand
	fault      membucket.Fault // of all calls until outageEnds
	outageEnds time.Time
	hanging    int       // calls
	hungUntil  time.Time // when the latest of them has ended
	refuses    bool      // deletes
	based      bool      // a base has been finished
	losses     int       // of the cluster since then
}

// newProvider returns a provider whose bases all take minutes if slow is set.
func newProvider(r *run, slow bool) *provider {
	rng := r.cfg.random(streamProvider)
	p := &provider{r: r, rng: rng, roundTrip: time.Millisecond * pick[time.Duration](rng, 2, 30, 100),
		mostBase: pick(rng, time.Second, 20*time.Second, 3*time.Minute), listsLate: rng.IntN(4) == 0, unsorted: rng.IntN(3) == 0}
	if slow {
		p.leastBase, p.mostBase = time.Minute, 2*time.Minute
	}
	r.bucket.SetFaults(p.faultOf)
	return p
}

func (p *provider) String() string {
	return fmt.Sprintf("round trips <%v, bases <%v, late listings %v, unsorted %v", p.roundTrip, p.mostBase, p.listsLate, p.unsorted)
}

func (p *provider) faultOf(verb, _ string) membucket.Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case time.Now().Before(p.outageEnds) && p.fault != membucket.Hang: // see link.travel
		return p.fault
	case verb == "list" && p.listsLate:
		return membucket.Stale
	}
	return membucket.None
}

// fail begins an outage.
func (p *provider) fail(fault membucket.Fault, length time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fault, p.outageEnds = fault, time.Now().Add(length)
}

// failedSince reports whether there has been an outage, or a call that hung, at some time after t.
func (p *provider) failedSince(t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.outageEnds.After(t) || p.hanging > 0 || p.hungUntil.After(t)
}

func (p *provider) refuseDeletes(refuses bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refuses = refuses
}

// lost records a loss of the cluster.
func (p *provider) lost() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.losses++
}

func (p *provider) lossesSinceBase() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.losses
}

// baseTime returns how long the upload of a base takes. Most first bases are quicker, because a run
// can only wait for those.
func (p *provider) baseTime() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.leastBase + time.Duration(p.rng.Int64N(int64(p.mostBase-p.leastBase)))
	if !p.based && p.rng.IntN(4) > 0 {
		return d / 8
	}
	return d
}

// link is the archive.Bucket of one process. Nothing passes it once the process has ended.
type link struct {
	*provider
	alive context.Context
	cut   context.CancelFunc

	baseBegan time.Time // of the latest upload; provider.mu protects it
}

func (l *link) beganBaseSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.baseBegan.After(t)
}

func (p *provider) connect() *link {
	l := &link{provider: p}
	l.alive, l.cut = context.WithCancel(context.Background())
	return l
}

func (l *link) wait(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-l.alive.Done():
	}
	if l.alive.Err() != nil {
		return errExited
	}
	return ctx.Err()
}

// travel takes a request or an answer half of a round trip, or loses it.
func (l *link) travel(ctx context.Context) error {
	l.mu.Lock()
	d := time.Duration(1 + l.rng.Int64N(int64(l.roundTrip/2)))
	if l.fault == membucket.Hang && time.Now().Before(l.outageEnds) {
		d = lifeLimit
		l.hanging++
		defer func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.hanging, l.hungUntil = l.hanging-1, time.Now()
		}()
	}
	l.mu.Unlock()
	return l.wait(ctx, d)
}

// call does a request in the middle of a round trip.
func (l *link) call(ctx context.Context, request func() error) error {
	if err := l.travel(ctx); err != nil {
		return err
	}
	return errors.Join(request(), l.travel(ctx))
}

// transferStep is how often a slow transfer makes progress.
const transferStep = 4 * time.Second

func isBase(name string) bool { return strings.HasSuffix(name, ".base") }

// Put implements archive.Bucket.
func (l *link) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if isBase(name) {
		l.mu.Lock()
		l.baseBegan = time.Now()
		l.mu.Unlock()
		for left := l.baseTime(); left > 0; left -= transferStep {
			if err := l.wait(ctx, min(left, transferStep)); err != nil {
				return err
			}
			r.(archive.Upload).Progress()
		}
	}
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return l.call(ctx, func() error {
		err := l.r.bucket.Put(ctx, name, bytes.NewReader(content), size)
		if err == nil && strings.Contains(name, ".base.") { // its checksum
			l.r.count(countBases)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.based, l.losses = true, 0
		}
		return err
	})
}

// Get implements archive.Bucket. A base arrives ten times as fast as it is uploaded.
func (l *link) Get(ctx context.Context, name string) (body io.ReadCloser, err error) {
	err = l.call(ctx, func() (err error) {
		body, err = l.r.bucket.Get(ctx, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	if isBase(name) {
		body = &trickle{body, ctx, l, l.baseTime() / 10}
	}
	return body, nil
}

// trickle delivers single bytes until its time has passed.
type trickle struct {
	io.ReadCloser
	ctx  context.Context
	link *link
	left time.Duration
}

func (t *trickle) Read(p []byte) (int, error) {
	if step := min(t.left, transferStep); step > 0 && len(p) > 0 {
		if err := t.link.wait(t.ctx, step); err != nil {
			return 0, err
		}
		t.left, p = t.left-step, p[:1]
	}
	return t.ReadCloser.Read(p)
}

// List implements archive.Bucket.
func (l *link) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		var list []archive.Object
		err := l.call(ctx, func() error {
			for o, err := range l.r.bucket.List(ctx, prefix, after) {
				if err != nil {
					return err
				}
				list = append(list, o)
			}
			return nil
		})
		if l.unsorted {
			l.mu.Lock()
			l.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
			l.mu.Unlock()
		}
		for _, o := range list {
			if !yield(o, nil) {
				return
			}
		}
		if err != nil {
			yield(archive.Object{}, err)
		}
	}
}

// Delete implements archive.Bucket.
func (l *link) Delete(ctx context.Context, name string) error {
	return l.call(ctx, func() error {
		l.mu.Lock()
		refuses := l.refuses
		l.mu.Unlock()
		if refuses {
			l.r.count(countRefusedDeletes)
			return errRefused
		}
		if isBase(name) {
			l.r.count(countPrunedBases)
		}
		return l.r.bucket.Delete(ctx, name)
	})
}
