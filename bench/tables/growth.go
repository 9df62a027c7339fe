package tables

import (
	"context"
	"math/rand/v2"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/concurrency"
)

// growth compares a cluster with -n records and finished jobs with one that has ten times as many.
func growth(ctx context.Context, small *embedded.Cluster) error {
	return embedded.Run(ctx, replkv.Config{Dir: *dir}, func(ctx context.Context, large *embedded.Cluster) error {
		var lookups, dequeues []contender
		for _, x := range []struct {
			*embedded.Cluster
			n    int
			name string
		}{{small, *size, "n"}, {large, 10 * *size, "10 n"}} {
			table, workers := accounts(x.Leader, "accounts/"), crew{stores: []concurrency.Store{x.Leader}, each: 64}
			if err := loadRecords(ctx, table, x.n); err != nil {
				return err
			}
			if _, err := workers.drain(ctx, "", x.n); err != nil {
				return err
			}
			lookups = append(lookups, contender{"Lookup among " + x.name + " records", concurrently(ctx, 64, func(ctx context.Context, _ string, _ int) error {
				_, err := table.Lookup(ctx, "email", record(rand.IntN(x.n)).Email)
				return err
			})})
			dequeues = append(dequeues, contender{"a job after " + x.name + " finished jobs", func(string) (load.Measure, error) {
				return workers.drain(ctx, "", *size/4)
			}})
		}
		if err := compare(lookups...); err != nil {
			return err
		}
		return compare(dequeues...)
	})
}
