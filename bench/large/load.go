package large

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
)

// fill sets each of the o.keys() keys once.
func fill(db *replkv.DB, o *options) error {
	began := time.Now()
	err := load.Each(context.Background(), setters, o.keys(), func(ctx context.Context, i int, _ *rand.Rand) error {
		for {
			_, err := db.Set(ctx, key(i), o.valueOf(i))
			if !errors.Is(err, replkv.ErrOverloaded) {
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	took := time.Since(began)
	result("fill", "%d keys of %d bytes in %.0f s: %.0f Set/s", o.keys(), o.value, took.Seconds(), float64(o.keys())/took.Seconds())
	return err
}

// sample is one successful call.
type sample struct {
	began time.Time
	took  time.Duration
}

// writers set random keys until they are stopped.
type writers struct {
	stop    atomic.Bool
	done    chan struct{}
	mu      sync.Mutex // protects samples
	samples []sample
	err     error // valid once done is closed
}

// setLoad starts a load in which o.callers callers set random existing keys.
func setLoad(db *replkv.DB, o *options) *writers {
	l := &writers{done: make(chan struct{})}
	go func() {
		defer close(l.done)
		l.err = load.Each(context.Background(), o.callers, o.callers, func(ctx context.Context, _ int, _ *rand.Rand) error {
			rng := rand.New(rand.NewPCG(rand.Uint64(), 0)) // each load must choose other keys
			for !l.stop.Load() {
				began := time.Now()
				if _, err := db.Set(ctx, key(rng.IntN(o.keys())), o.data.Value(rng)); err != nil {
					return err
				}
				s := sample{began, time.Since(began)}
				l.mu.Lock()
				l.samples = append(l.samples, s)
				l.mu.Unlock()
			}
			return nil
		})
	}()
	return l
}

// during lets the load run for d, and returns the samples from that period.
func (l *writers) during(d time.Duration) []sample {
	l.take()
	select {
	case <-time.After(d):
	case <-l.done:
	}
	return l.take()
}

// take returns the samples collected since it was last called.
func (l *writers) take() []sample {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.samples
	l.samples = nil
	return s
}

func (l *writers) end() error {
	l.stop.Store(true)
	<-l.done
	return l.err
}

// quantile returns a quantile of the samples' durations. q is in percent.
func quantile(s []sample, q float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	d := make([]time.Duration, len(s))
	for i := range s {
		d[i] = s[i].took
	}
	slices.Sort(d)
	return d[min(len(d)-1, int(float64(len(d))*q/100))]
}

func median[T cmp.Ordered](v []T) (m T) {
	if len(v) == 0 {
		return m
	}
	v = slices.Sorted(slices.Values(v))
	return v[len(v)/2]
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
