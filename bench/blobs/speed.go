package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/natskv"
	"github.com/replkv/replkv/blob"
)

// objects is what both systems can do.
type objects interface {
	Put(ctx context.Context, name string, source io.Reader) error
	Read(ctx context.Context, name string, w io.Writer) error
	Append(ctx context.Context, data []byte) error
}

// A system calls use with three new members, and removes them afterwards.
type system struct {
	name string
	run  func(ctx context.Context, dir string, use func(objects) error) error
}

var systems = []system{{"replkv", runReplkv}, {"natssync", runNATS(true)}, {"nats", runNATS(false)}}

func runReplkv(ctx context.Context, dir string, use func(objects) error) error {
	return embedded.Run(ctx, replkv.Config{Dir: dir}, func(ctx context.Context, c *embedded.Cluster) error {
		b := blob.Bucket{Store: c.Client, Prefix: "blobs/"}
		if _, err := b.Create(ctx, "log"); err != nil {
			return err
		}
		return use(bucket{b})
	})
}

func runNATS(synced bool) func(context.Context, string, func(objects) error) error {
	return func(ctx context.Context, dir string, use func(objects) error) error {
		dir, err := os.MkdirTemp(dir, "nats-bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o, err := natskv.OpenObjects(ctx, dir, synced)
		if err != nil {
			return err
		}
		defer o.Close()
		return use(o)
	}
}

type bucket struct{ blobs blob.Bucket }

func (b bucket) Put(ctx context.Context, name string, source io.Reader) error {
	_, err := b.blobs.Put(ctx, name, source)
	return err
}

func (b bucket) Read(ctx context.Context, name string, w io.Writer) error {
	r, err := b.blobs.Open(ctx, name)
	if err == nil {
		_, err = io.Copy(w, r)
	}
	return err
}

func (b bucket) Append(ctx context.Context, data []byte) error {
	_, err := b.blobs.Append(ctx, "log", data)
	return err
}

// counter counts the bytes that are written to it.
type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// appendBytes is the size of the pieces in which larger amounts are appended. Both systems limit a
// message to about 1 MiB.
const appendBytes = 1_000_000

// An operation handles size bytes. Read needs the blob that Put has stored under the same name.
type operation struct {
	name string
	run  func(ctx context.Context, o objects, name string, size int64) error
}

func operations(data []byte) []operation {
	return []operation{
		{"Put", func(ctx context.Context, o objects, name string, size int64) error {
			return o.Put(ctx, name, repeat(data, size))
		}},
		{"Open and read", func(ctx context.Context, o objects, name string, size int64) error {
			var n counter
			if err := o.Read(ctx, name, &n); err != nil || int64(n) == size {
				return err
			}
			return fmt.Errorf("read %d of %d bytes", n, size)
		}},
		{"Append", func(ctx context.Context, o objects, _ string, size int64) (err error) {
			for ; size > 0 && err == nil; size -= appendBytes {
				err = o.Append(ctx, data[:min(size, appendBytes)])
			}
			return err
		}},
	}
}

// cell identifies the measurements of one figure.
type cell struct {
	operation, system string
	size              int64
}

// speed prints the medians of the wall time and the CPU time of each operation.
func speed(ctx context.Context, s settings) error {
	ops := operations(noise())
	selected := slices.DeleteFunc(slices.Clone(systems), func(sys system) bool { return !s.selects(sys.name) })
	wall, cpu := map[cell][]float64{}, map[cell][]float64{}
	var failures []error
	for round := range s.rounds {
		for _, size := range s.sizes {
			for i := range selected {
				sys := selected[(round+i)%len(selected)]
				err := sys.run(ctx, s.dir, func(o objects) error {
					for _, op := range ops {
						wallMillis, cpuMillis, err := op.measure(ctx, o, size)
						if err != nil {
							return fmt.Errorf("%s of %d bytes in %s: %w", op.name, size, sys.name, err)
						}
						c := cell{op.name, sys.name, size}
						wall[c] = append(wall[c], wallMillis)
						cpu[c] = append(cpu[c], cpuMillis)
					}
					return nil
				})
				failures = append(failures, err) // the other systems' figures are still of use
			}
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "operation\tbytes\tsystem\twall ms\tCPU ms\twall ms of each round")
	for _, op := range ops {
		for _, size := range s.sizes {
			for _, sys := range selected {
				c := cell{op.name, sys.name, size}
				if wall[c] == nil {
					continue
				}
				fmt.Fprintf(w, "%s\t%d\t%s\t%.2f\t%.2f\t%.2f\n", op.name, size, sys.name, load.Median(wall[c]), load.Median(cpu[c]), wall[c])
			}
		}
	}
	return errors.Join(append(failures, w.Flush())...)
}

// measure repeats a small operation, and returns the mean of its times.
func (op operation) measure(ctx context.Context, o objects, size int64) (wallMillis, cpuMillis float64, err error) {
	repeats := min(max(100e6/size, 1), 1000)
	runtime.GC()
	began, cpuBefore := time.Now(), cpuTime()
	for i := range repeats {
		if err := op.run(ctx, o, fmt.Sprint("blob", i), size); err != nil {
			return 0, 0, err
		}
	}
	each := func(d time.Duration) float64 { return d.Seconds() * 1000 / float64(repeats) }
	return each(time.Since(began)), each(cpuTime() - cpuBefore), nil
}
