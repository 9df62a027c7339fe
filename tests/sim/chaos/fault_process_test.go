//go:build linux

package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

// kill kills the process and restarts it.
type kill struct{ n *node }

func (f kill) begin() error { return f.n.kill() }
func (f kill) end() error   { return f.n.start() }

func killAllOf(l *lab) fault {
	var all several
	for _, n := range l.nodes {
		all = append(all, kill{n})
	}
	return all
}

// pause suspends the process for a while.
type pause struct{ n *node }

func (f pause) begin() error { return f.n.signal(syscall.SIGSTOP) }

func (f pause) end() error {
	if err := f.n.signal(syscall.SIGCONT); err != nil && !errors.Is(err, errDown) {
		return err
	}
	return nil
}

// stuttering suspends the process for nine tenths of each period.
type stuttering struct {
	n      *node
	period time.Duration
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

func stutter(n *node, rng *rand.Rand) fault {
	return &stuttering{n: n, period: between(rng, 200*ms, 1500*ms)}
}

func (f *stuttering) begin() error {
	var ctx context.Context
	ctx, f.stop = context.WithCancel(context.Background())
	f.wg.Go(func() {
		for ctx.Err() == nil { // signals fail only while the member is down
			f.n.signal(syscall.SIGSTOP)
			pauseFor(ctx, f.period*9/10)
			f.n.signal(syscall.SIGCONT)
			pauseFor(ctx, f.period/10)
		}
	})
	return nil
}

func (f *stuttering) end() error {
	f.stop()
	f.wg.Wait()
	return nil
}
