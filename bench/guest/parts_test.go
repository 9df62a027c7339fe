package guest

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"

	"github.com/replkv/replkv/bench/system"
)

const (
	refusedSets = 3
	droppedSets = 2
)

// flaky is a system that refuses its first Sets, and lets the next ones reach their deadline.
type flaky struct {
	system.KV
	sets atomic.Int64
}

func (f *flaky) Set(ctx context.Context, _ string, _ []byte) error {
	switch n := f.sets.Add(1); {
	case n <= refusedSets:
		return errors.New("there is no leader")
	case n <= refusedSets+droppedSets:
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func TestMain(m *testing.M) {
	if Requested() {
		Serve(func(Place) (Member, error) {
			return Member{KV: new(flaky), Leads: func() bool { return false }}, nil
		})
		return
	}
	m.Run()
}

func TestOutageCountsFailedSets(t *testing.T) {
	c := &cluster{program: os.Args[0]}
	c.ctx, c.fail = context.WithCancelCause(t.Context())
	defer c.fail(nil)
	for range system.Members {
		h := new(host)
		c.hosts = append(c.hosts, h)
		c.start(h)
		defer h.kill()
	}
	_, failed := c.outage()
	if err := context.Cause(c.ctx); err != nil {
		t.Fatal(err)
	}
	if want := int64(2 * (refusedSets + droppedSets)); failed != want {
		t.Errorf("failed Sets of two followers = %d, want %d", failed, want)
	}
}
