package lease

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// withoutSpace is a member with one overdue lease, whose deletion is always refused.
type withoutSpace struct {
	began time.Time
	soon  bool
}

const termBegan = 10_000

func (m withoutSpace) runningTime(uint64) (uint64, bool) {
	return termBegan + uint64(time.Since(m.began).Milliseconds()), true
}

func (m withoutSpace) reserveExpiry(_, _ uint64) (ok, soon bool) { return false, m.soon }

func (withoutSpace) paceExpiry(context.Context) {}

func (withoutSpace) expire(context.Context, uint64, []leasetable.Deadline) bool { return false }

func (withoutSpace) anyOnDisk() bool { return true }

func (withoutSpace) deadlines(_ context.Context, from leasetable.Deadline, visit func(leasetable.Listing) bool) error {
	if from.Class == leasetable.Unstarted+1 {
		visit(leasetable.Listing{Deadline: leasetable.Deadline{Class: from.Class, At: 1, ID: 1}, Keys: 1})
	}
	return nil
}

func TestOverdueLeaseIsAwaitedBrieflyIfItHasSpaceSoon(t *testing.T) {
	for soon, want := range map[bool]time.Duration{false: 0, true: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			x := &expirer{disk: withoutSpace{began, soon}, wake: make(chan struct{}, 1)}
			x.begin(1, termBegan)
			go x.run(ctx)
			err := x.awaitOverdue(ctx, 1)
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("soon is %v, and awaitOverdue returned %v after %v, want nil after %v", soon, err, took, want)
			}
		})
	}
}

// unreadable is a member that cannot read its index of deadlines.
type unreadable struct {
	withoutSpace
	err error
}

func (m unreadable) deadlines(context.Context, leasetable.Deadline, func(leasetable.Listing) bool) error {
	return m.err
}

func TestUnreadableDeadlinesAreAwaitedBrieflyUnlessDamaged(t *testing.T) {
	for failure, want := range map[error]time.Duration{kv.ErrCorrupt: 0, errors.New("too many open files"): 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			x := &expirer{disk: unreadable{withoutSpace{began: began}, failure}, wake: make(chan struct{}, 1)}
			x.begin(1, termBegan)
			go x.run(ctx)
			err := x.awaitOverdue(ctx, 1)
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("with %q, awaitOverdue returned %v after %v, want nil after %v", failure, err, took, want)
			}
		})
	}
}
