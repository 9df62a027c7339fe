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
