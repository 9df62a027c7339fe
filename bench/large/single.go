package large

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/replkv/replkv/bench/load"
)

var steps = []struct {
	name string
	run  func(*options) error
}{{"load", loadMember}, {"use", useMember}, {"move", moveMember}, {"pebble", usePebble}}

// single measures one member whose state is much larger than its cache, and then a plain Pebble
// with the same data and memory. Each step has its own process, and the first one ends like a
// crash.
func single(o *options) (err error) {
	for _, s := range steps {
		if s.name == "pebble" {
			err = os.RemoveAll(filepath.Join(o.dir, "replkv"))
		}
		cmd := exec.Command(os.Args[0], append(slices.Clone(os.Args[1:]), "-dir", o.dir, "-step", s.name)...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err = errors.Join(err, cmd.Run()); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (o *options) runStep() error {
	o.cache = cmp.Or(o.cache, 1<<30) // Pebble needs a size
	for _, s := range steps {
		if s.name == o.step && o.dir != "" {
			return s.run(o)
		}
	}
	return fmt.Errorf("-step must be load, use, move or pebble, and needs -dir")
}

// scatter spreads consecutive numbers over all of uint64, and gather undoes that.
const scatter, gather = 0x9e3779b97f4a7c15, 0xf1de83e19937733d

func key(i int) string { return fmt.Sprintf("k/%016x", uint64(i)*scatter) }

// valueOf returns the value of key number i. The caller must not modify it.
func (o *options) valueOf(i int) []byte { return o.data.Value(rand.New(rand.NewPCG(uint64(i), 0))) }

// The callers of each measurement, and the keys of a scan.
const setters, readers, scanners, scanKeys = 512, 64, 8, 100

// measure runs op with several callers, and prints a line.
func (o *options) measure(name string, callers int, op func(*rand.Rand) error) error {
	m := load.Run(load.Spec{Callers: callers, Duration: o.window, Op: func(_ context.Context, c *load.Caller) error { return op(c.Rand) }})
	fmt.Printf("%-34s %8.0f/s, CPU %8.1f us, p99 %6.1f ms, memory %5.0f MB\n", name, m.OpsPerSecond, m.CPUSecondsPerKop*1000, m.P99Micros/1000, m.PeakRSSMB)
	if m.Errors > 0 {
		return fmt.Errorf("%s: %d errors, the first: %s", name, m.Errors, m.FirstError)
	}
	return nil
}

// measureReads measures a store. get returns the value of a key, and scan reads scanKeys items from
// a key on.
func (o *options) measureReads(store string, get func(key string) ([]byte, error), scan func(from string) error) error {
	err := o.measure(store+": random Get", readers, func(rng *rand.Rand) error {
		i := rng.IntN(o.keys())
		value, err := get(key(i))
		if err == nil && !bytes.Equal(value, o.valueOf(i)) {
			err = fmt.Errorf("%s has a wrong value", key(i))
		}
		return err
	})
	return errors.Join(err, o.measure(fmt.Sprintf("%s: Scan of %d keys", store, scanKeys), scanners, func(rng *rand.Rand) error {
		return scan(key(int(rng.Uint32()))) // mostly not one of the keys that the Gets have cached
	}))
}
