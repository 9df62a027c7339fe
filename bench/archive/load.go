package archive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/kv"
)

// fill sets each key once.
func fill(ctx context.Context, db kv.KV, keys []string, value func(*rand.Rand) []byte) error {
	return load.Each(ctx, callers, len(keys), func(ctx context.Context, i int, rng *rand.Rand) error {
		_, err := db.Set(ctx, keys[i], value(rng))
		return err
	})
}

// measureLoad fills one empty cluster with Sets through package client, one with import, and one
// with copy.
func measureLoad(ctx context.Context, keys int) error {
	work, err := os.MkdirTemp(*dir, "replkv-archive-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	var sets float64
	replkvCommand := func(c *embedded.Cluster, stdout *os.File, args ...string) error {
		cmd := exec.CommandContext(ctx, *command, append(args, "-e", c.Endpoint)...)
		var complaints strings.Builder
		cmd.Stderr = &complaints
		if stdout != nil {
			cmd.Stdout = stdout
		}
		began := time.Now()
		peakKB, err := runForPeak(cmd)
		took := time.Since(began).Seconds()
		if err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, &complaints)
		}
		if n, err := c.Leader.Count(ctx, kv.All()); err != nil || n != int64(keys) {
			return fmt.Errorf("after %s, the cluster has %d keys and the error %v", args[0], n, err)
		}
		fmt.Printf("keys=%d %-6s seconds=%.1f keys/s=%.0f rate/sets=%.2f rss_mb=%d\n", keys, args[0], took, float64(keys)/took, float64(keys)/took/sets, peakKB/1000)
		return nil
	}
	export, err := os.Create(work + "/export")
	if err != nil {
		return err
	}
	defer export.Close()
	data, plain := load.NewData(keys, valueBytes), replkv.Config{Dir: work}
	archived := replkv.Config{Dir: work, Archive: archive.Config{Bucket: archive.Dir(work + "/archive")}}
	for _, step := range []struct {
		cfg replkv.Config
		run func(context.Context, *embedded.Cluster) error
	}{
		{plain, func(ctx context.Context, c *embedded.Cluster) (err error) {
			sets = load.Timed(keys, func() { err = fill(ctx, c.Client, data.Keys, data.Value) }).OpsPerSecond
			if fmt.Printf("keys=%d sets   keys/s=%.0f\n", keys, sets); err != nil {
				return err
			}
			return replkvCommand(c, export, "export")
		}},
		{archived, func(_ context.Context, c *embedded.Cluster) error {
			if err := replkvCommand(c, nil, "import", export.Name()); err != nil {
				return err
			}
			return awaitArchive(c.Leader)
		}},
		{plain, func(_ context.Context, c *embedded.Cluster) error {
			return replkvCommand(c, nil, "copy", "--from", work+"/archive")
		}},
	} {
		if err := embedded.Run(ctx, step.cfg, step.run); err != nil {
			return err
		}
	}
	return nil
}

// runForPeak samples the peak of a command's memory. The figure of wait4 is of no use, because it
// includes the memory that this process had when it started the command.
func runForPeak(cmd *exec.Cmd) (peakKB int64, err error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	done := make(chan error)
	go func() { done <- cmd.Wait() }()
	for {
		select {
		case err := <-done:
			return peakKB, err
		case <-time.After(20 * time.Millisecond):
			peakKB = max(peakKB, load.PeakOf(cmd.Process.Pid)>>10)
		}
	}
}
