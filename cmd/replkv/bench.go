package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/kv"
)

const (
	benchPrefix = "replkv-bench/"
	benchKeys   = 1000 // few enough for one DeleteRange
)

// speed is the result of a measurement. It also defines the JSON output.
type speed struct {
	Operation string  `json:"operation"`
	Calls     int     `json:"calls"`
	PerSecond float64 `json:"perSecond"`
	P50Millis float64 `json:"p50Millis"`
	P99Millis float64 `json:"p99Millis"`
}

func (a *app) benchCommand() *cobra.Command {
	var prefix string
	var yes bool
	var callers int
	var size int64
	var duration time.Duration
	cmd := withClient(timeout, &cobra.Command{
		Use: "bench", Args: cobra.NoArgs,
		Short: "Measure how fast the cluster writes and reads",
		Long: `Measure how fast the cluster writes, and then how fast it reads. This slows other clients down,
so it needs --yes or a --prefix. It deletes its keys at the end, even if it is interrupted. Their
values stay on disk until the history is removed.`,
		Example: `  replkv bench --yes
  replkv bench --prefix bench/ --callers 256 --value-size 1000 --duration 30s -o json`,
	}, func(ctx context.Context, db *cluster, _ []string) error {
		switch {
		case prefix == "" && !yes:
			return badUsage("this slows other clients down: confirm it with --yes, or give a --prefix")
		case callers < 1 || size < 0 || size > 3<<20 || duration <= 0:
			return badUsage("--callers and --duration must be positive, and --value-size between 0 and 3 MiB")
		}
		prefix += benchPrefix // so that deleting the keys at the end cannot affect any others
		for _, err := range db.Scan(ctx, kv.Prefix(prefix), kv.Limit(1), kv.KeysOnly()) {
			if err != nil {
				return err
			}
			return badUsage("there are keys with the prefix %s: give another --prefix, or run: %s", line(prefix), suggest("del --prefix", prefix))
		}
		results, err := bench(ctx, db, prefix, callers, make([]byte, size), duration)
		if err != nil {
			return err
		}
		return a.showSpeed(results)
	})
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "write below this `prefix` followed by "+benchPrefix+"; there must be no such keys")
	flags.BoolVarP(&yes, "yes", "y", false, "confirm that other clients may be slower")
	countVar(flags, &callers, "callers", 64, "number of concurrent calls")
	sizeVar(flags, &size, "value-size", 100, "`size` of each value")
	durationVar(flags, &duration, "duration", 5*time.Second, "how long to write, and then to read")
	return cmd
}

// bench measures writes and then reads of the same keys, which it deletes at the end.
func bench(ctx context.Context, db *cluster, prefix string, callers int, value []byte, d time.Duration) (out []speed, err error) {
	defer func() {
		_, err2 := db.DeleteRange(context.WithoutCancel(ctx), kv.Prefix(prefix))
		err = errors.Join(err, err2)
	}()
	key := func(n int) string { return fmt.Sprintf("%s%04d", prefix, n%benchKeys) }
	writes, err := measure(ctx, "set", callers, d, func(n int) error {
		_, err := db.Set(ctx, key(n), value)
		return err
	})
	if err != nil {
		return nil, err
	}
	reads, err := measure(ctx, "get", callers, d, func(n int) error {
		_, err := db.Get(ctx, key(n%writes.Calls))
		return err
	})
	return []speed{writes, reads}, err
}

// measure makes calls until d has passed or a call fails. It passes a different number to each
// call.
func measure(ctx context.Context, operation string, callers int, d time.Duration, call func(n int) error) (speed, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	var next atomic.Int64
	took := make([][]float64, callers) // in ms
	began := time.Now()
	for i := range callers {
		wg.Go(func() {
			for start := began; start.Sub(began) < d && ctx.Err() == nil; {
				if err := call(int(next.Add(1) - 1)); err != nil {
					cancel(err)
				}
				end := time.Now()
				took[i] = append(took[i], end.Sub(start).Seconds()*1000)
				start = end
			}
		})
	}
	wg.Wait()
	passed := time.Since(began)
	if err := context.Cause(ctx); err != nil {
		return speed{}, err
	}
	all := slices.Concat(took...)
	slices.Sort(all)
	return speed{operation, len(all), float64(len(all)) / passed.Seconds(), all[len(all)/2], all[len(all)*99/100]}, nil
}

func (a *app) showSpeed(results []speed) error {
	if a.json {
		return a.printJSON(results)
	}
	t := newTable(a.out, "", "PER SECOND", "P50", "P99")
	for _, s := range results {
		t.row(s.Operation, fmt.Sprintf("%.0f", s.PerSecond), fmt.Sprintf("%.2f ms", s.P50Millis), fmt.Sprintf("%.2f ms", s.P99Millis))
	}
	return t.print()
}
