package kv_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

func TestBuildAcceptsAnIndexThatCannotCatchUpWithinTheLimit(t *testing.T) {
	for _, limit := range []int{3, 4, 5} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				steps := 0
				c := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = steps }))
				restartWith := func(n int) {
					c.Stop(0)
					steps = n
					c.Restart(0)
					c.WaitReady()
				}
				put(t, users(c.DB(0), byAge), "0", user{})
				put(t, users(c.DB(0), byAge), "1", user{})
				must(t, errOnly(users(c.DB(0)).Delete(t.Context(), "0")))
				restartWith(limit)
				must(t, users(c.DB(0), byAge).Build(t.Context()))
				restartWith(0)
				wantCleanIndex(t, c.DB(0))
			})
		})
	}
}
