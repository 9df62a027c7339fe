// Package archive measures what an archive costs, and how fast data comes back. bench/README.md
// describes it.
package archive

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
)

var flags = flag.NewFlagSet("archive", flag.ExitOnError)

const callers, valueBytes = 512, 256

var (
	dir      = flags.String("dir", "", "`directory` for the data (default the temporary one)")
	sizes    = flags.String("keys", "100000,1000000", "`numbers` of keys")
	rounds   = flags.Int("rounds", 3, "rounds of sets")
	duration = flags.Duration("duration", 10*time.Second, "how long each round of sets lasts")
	records  = flags.Bool("json", false, "for sets: write JSON records instead of random bytes")
	command  = flags.String("replkv", "replkv", "the `command` that load runs")
)

// Main runs the group with its arguments.
func Main(args []string) error {
	flags.Parse(args)
	run := map[string]func(context.Context, int) error{"sets": compareSets, "load": measureLoad, "plain": oneRound, "archived": oneRound}[flags.Arg(0)]
	if run == nil {
		return errors.New("usage: go -C bench run . archive [flags] sets|load")
	}
	for size := range strings.SplitSeq(*sizes, ",") {
		keys, err := strconv.Atoi(size)
		if err == nil {
			err = run(context.Background(), keys)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// round is the result of one process.
type round struct {
	Sets     load.Measure
	Replayed float64 // revisions per second
	Stored   float64 // size of the archive's bases and chunks, relative to their content
}

// compareSets gives each round its own process, so that its peak of memory is its own.
func compareSets(ctx context.Context, keys int) error {
	results, kinds := map[string][]round{}, []string{"plain", "archived"}
	for range *rounds {
		for _, kind := range kinds {
			cmd := exec.CommandContext(ctx, os.Args[0], flags.Name(), "-dir", *dir, "-keys", fmt.Sprint(keys), "-duration", duration.String(), fmt.Sprint("-json=", *records), kind)
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			var r round
			if err == nil {
				err = json.Unmarshal(out, &r)
			}
			if err != nil {
				return err
			}
			results[kind] = append(results[kind], r)
		}
		slices.Reverse(kinds)
	}
	for _, kind := range []string{"plain", "archived"} {
		spread := func(of func(round) float64) string {
			var all []float64
			for _, r := range results[kind] {
				all = append(all, of(r))
			}
			slices.Sort(all)
			return fmt.Sprintf("%.1f (%.1f to %.1f)", all[len(all)/2], all[0], all[len(all)-1])
		}
		fmt.Printf("keys=%d %-8s ksets/s=%s cpu_us/set=%s rss_mb=%s others=%s replayed_k/s=%s stored_percent=%s\n", keys, kind,
			spread(func(r round) float64 { return r.Sets.OpsPerSecond / 1000 }), spread(func(r round) float64 { return r.Sets.CPUSecondsPerKop * 1000 }),
			spread(func(r round) float64 { return r.Sets.PeakRSSMB }), spread(func(r round) float64 { return r.Sets.OthersCPU }),
			spread(func(r round) float64 { return r.Replayed / 1000 }), spread(func(r round) float64 { return r.Stored * 100 }))
	}
	return nil
}

// oneRound fills a cluster, measures Sets, and then replays all of its writes from the first base.
func oneRound(ctx context.Context, keys int) error {
	work, err := os.MkdirTemp(*dir, "replkv-archive-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	cfg := replkv.Config{Dir: work, CacheBytes: 128 << 20}
	if flags.Arg(0) == "archived" {
		cfg.Archive.Bucket = archive.Dir(work + "/archive")
	}
	var r round
	data := load.NewData(keys, valueBytes)
	value := data.Value
	if *records {
		value = jsonRecords()
	}
	err = embedded.Run(ctx, cfg, func(ctx context.Context, c *embedded.Cluster) error {
		if err := fill(ctx, c.Leader, data.Keys, value); err != nil {
			return err
		}
		r.Sets = load.Run(load.Spec{Callers: callers, Warmup: time.Second, Duration: *duration, Op: func(ctx context.Context, caller *load.Caller) error {
			_, err := c.Leader.Set(ctx, data.Key(caller.Rand), value(caller.Rand))
			return err
		}})
		if r.Sets.Errors > 0 {
			return fmt.Errorf("a Set has failed: %s", r.Sets.FirstError)
		}
		return awaitArchive(c.Leader)
	})
	if err == nil && cfg.Archive.Bucket != nil {
		if r.Stored, err = storedShare(ctx, cfg.Archive.Bucket); err == nil {
			r.Replayed, err = replayRate(ctx, cfg.Archive.Bucket, work+"/restored")
		}
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func awaitArchive(leader *replkv.DB) error {
	for ; ; time.Sleep(10 * time.Millisecond) {
		switch s := leader.Status().Archive; {
		case s.Err != nil || s.Gaps > 0 || s.Enabled && !s.Uploading:
			return fmt.Errorf("the archive has not kept up: %+v", s)
		case s.Lag == 0:
			return nil
		}
	}
}

// replayRate deletes all bases but the oldest, and restores the newest data.
func replayRate(ctx context.Context, b archive.Bucket, dir string) (float64, error) {
	kept := false
	for o, err := range b.List(ctx, "", "") {
		if checksum := strings.HasSuffix(o.Name, ".sha256"); err == nil && checksum && kept {
			err = b.Delete(ctx, o.Name)
		} else if checksum {
			kept = true
		}
		if err != nil {
			return 0, err
		}
	}
	list, err := replkv.ListArchive(ctx, b)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	reached, err := replkv.RestoreArchive(ctx, replkv.Config{Dir: dir, CacheBytes: 128 << 20}, archive.Source{Bucket: b})
	return float64(reached.Revision-list[0].Base.Revision) / time.Since(began).Seconds(), err
}
