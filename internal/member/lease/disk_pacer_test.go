package lease

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// backlog is a Pacer whose class of one TTL is behind, and has the highest debt.
type backlog struct {
	Pacer
	t   *testing.T
	ttl time.Duration
}

func inBacklog(t *testing.T, name string, ttl time.Duration, test func(t *testing.T, b *backlog)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b := &backlog{t: t, ttl: ttl}
			b.round(maxWork)
			time.Sleep(time.Second)
			b.round(backlogWork)
			b.added(leasetable.ClassOf(ttl), 100*maxDebt)
			test(t, b)
		})
	})
}

func (b *backlog) round(work uint64) {
	b.expired(leasetable.Round{Class: leasetable.ClassOf(b.ttl), Leases: work / 2, Keys: work / 2})
}

// loadOf returns the load of a transaction that sets keys with each of the TTLs.
func loadOf(keys int, ttls ...time.Duration) *Load {
	var txn kv.Txn
	for _, ttl := range ttls {
		for range keys {
			txn.Then = append(txn.Then, kv.Op{Kind: kv.OpSet, TTL: ttl})
		}
	}
	load := new(Load)
	load.Add(&command.Op{Kind: command.Txn, Txn: &txn})
	return load
}

func (b *backlog) expectWait(ctx context.Context, what string, load *Load, want time.Duration) {
	b.t.Helper()
	began := time.Now()
	turn, err := b.Await(ctx, b.t.Context(), load)
	turn.End()
	if got := time.Since(began); got != want || err != nil {
		b.t.Errorf("%s has waited for %v with the error %v, want %v without one", what, got, err, want)
	}
}

func TestPacerLimitsEachWait(t *testing.T) {
	inBacklog(t, "other writes", time.Hour, func(t *testing.T, b *backlog) {
		b.expectWait(t.Context(), "a write without a TTL", loadOf(1000, 0), 0)
		b.expectWait(t.Context(), "a write of another class", loadOf(1000, time.Minute), 0)
	})
	inBacklog(t, "a second", time.Hour, func(t *testing.T, b *backlog) {
		b.expectWait(t.Context(), "a write", loadOf(1, time.Hour), time.Second)
	})
	inBacklog(t, "the shortest TTL", time.Hour, func(t *testing.T, b *backlog) {
		b.expectWait(t.Context(), "a write with two TTLs", loadOf(1, time.Hour, time.Second), 100*time.Millisecond)
	})
	inBacklog(t, "the deadline", time.Hour, func(t *testing.T, b *backlog) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		b.expectWait(ctx, "a write with a deadline", loadOf(1, time.Hour), 25*time.Millisecond)
	})
	inBacklog(t, "expiry catches up", time.Hour, func(t *testing.T, b *backlog) {
		time.AfterFunc(time.Millisecond, func() { b.round(maxWork) })
		b.expectWait(t.Context(), "a large write", loadOf(1000, time.Hour), time.Millisecond)
	})
	inBacklog(t, "expiry stands still", time.Hour, func(t *testing.T, b *backlog) {
		time.Sleep(50 * time.Millisecond)
		b.round(backlogWork)
		b.expectWait(t.Context(), "the first write", loadOf(1000, time.Hour), 200*time.Millisecond)
		b.expectWait(t.Context(), "the next write", loadOf(1000, time.Hour), 0)
	})
	inBacklog(t, "the member stops", time.Hour, func(t *testing.T, b *backlog) {
		time.AfterFunc(time.Millisecond, func() { b.Stop(t.Context()) })
		b.expectWait(t.Context(), "the first write", loadOf(1000, time.Hour), time.Millisecond)
		b.round(backlogWork)
		b.added(leasetable.ClassOf(time.Hour), maxDebt)
		b.expectWait(t.Context(), "the next write", loadOf(1000, time.Hour), 0)
		time.Sleep(maxPause)
	})
}

func TestPacerFollowsTheRounds(t *testing.T) {
	inBacklog(t, "small writes come first", time.Hour, func(t *testing.T, b *backlog) {
		const gap = 10 * time.Millisecond
		go b.expectWait(t.Context(), "a large write", loadOf(1000, time.Hour), 20*gap)
		synctest.Wait()
		go b.expectWait(t.Context(), "a small write", loadOf(1, time.Hour), 6*gap)
		for range 21 {
			time.Sleep(gap)
			b.round(backlogWork)
		}
	})
	inBacklog(t, "a caller gives up", time.Hour, func(t *testing.T, b *backlog) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if _, err := b.Await(ctx, t.Context(), loadOf(1000, time.Hour)); !errors.Is(err, context.Canceled) {
			t.Errorf("Await returns %v, want context.Canceled", err)
		}
		for range 21 {
			b.round(backlogWork)
		}
		b.expectWait(t.Context(), "the next large write", loadOf(1000, time.Hour), 0)
	})
	inBacklog(t, "one large lease is no backlog", time.Hour, func(t *testing.T, b *backlog) {
		b.expired(leasetable.Round{Class: leasetable.ClassOf(time.Hour), Leases: 1, Keys: 10 * maxWork})
		b.expectWait(t.Context(), "a write", loadOf(1000, time.Hour), 0)
	})
}
