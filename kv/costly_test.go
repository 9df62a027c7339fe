package kv_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// costly is a wrapper whose reads take callCost, as with a rate limit or an audit log.
type costly struct{ kv.KV }

const callCost = 5 * time.Millisecond

func (s costly) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	defer time.Sleep(callCost)
	return s.KV.Get(ctx, key, opts...)
}

func (s costly) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	defer time.Sleep(callCost)
	return s.KV.GetMany(ctx, keys...)
}

func TestFindMakesFewCostlyCalls(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		fillTeam(t, s, 0)
		began := time.Now()
		wantTeam(t, "Find", users(costly{s}, byTag).Find(t.Context(), "tag", team), 0, nil)
		if calls := int(time.Since(began) / callCost); calls > 10 {
			t.Errorf("a Find of %d records made %d costly calls, want at most 10", teamSize, calls)
		}
	})
}

func TestCostlyWrapperWithLocalNeedsNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		leader := c.Leader()
		fillTeam(t, c.DB(leader), 0)
		c.Partition([]int{leader})
		defer c.Heal()
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 2*teamSize*callCost)
		defer cancel()
		s := costly{addsLocal{localReads{c.DB(leader)}}}
		wantTeam(t, "Find", users(s, byTag).Find(ctx, "tag", team), 0, nil)
	})
}

// rateLimited is a wrapper that allows one read for each callCost, after a burst of ten.
type rateLimited struct {
	kv.KV
	paidUntil time.Time
	calls     int
}

func (s *rateLimited) wait() {
	s.calls++
	s.paidUntil = time.Now().Add(max(time.Until(s.paidUntil), 0) + callCost)
	time.Sleep(time.Until(s.paidUntil) - 10*callCost)
}

func (s *rateLimited) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	s.wait()
	return s.KV.Get(ctx, key, opts...)
}

func (s *rateLimited) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	s.wait()
	return s.KV.GetMany(ctx, keys...)
}

func TestFindNoticesARateLimitAfterItsBurst(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		fillTeam(t, s, 0)
		limited := &rateLimited{KV: s}
		found := 0
		for _, err := range users(limited, byTag).Find(t.Context(), "tag", team) {
			must(t, err)
			found++
			time.Sleep(callCost / 50) // so the first read of each batch need not wait
		}
		if found != teamSize || limited.calls > 20 {
			t.Errorf("Find yielded %d records with %d calls, want %d with at most 20", found, limited.calls, teamSize)
		}
	})
}
