// Command blobs measures package blob: its speed against the object store of NATS, and what a large
// Put costs other callers. It is not a group of the command bench, because it links NATS.
//
//	go -C bench run ./blobs speed|beside [flags]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// settings are the flags.
type settings struct {
	dir    string
	rounds int
	sizes  []int64
	only   []string
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	topics := map[string]func(context.Context, settings) error{"speed": speed, "beside": beside}
	if len(args) == 0 || topics[args[0]] == nil {
		return errors.New("usage: blobs speed|beside [flags]")
	}
	var s settings
	flags := flag.NewFlagSet("blobs "+args[0], flag.ExitOnError)
	flags.StringVar(&s.dir, "dir", os.TempDir(), "directory for the data")
	flags.IntVar(&s.rounds, "rounds", 3, "number of interleaved rounds")
	sizes := flags.String("sizes", "1e3,1e7,1e9", "sizes of the blobs in bytes; beside uses the last")
	only := flags.String("only", "", "systems or setups, separated by commas; default all")
	profile := flags.String("cpuprofile", "", "write a CPU profile to this `file`")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	for text := range strings.SplitSeq(*sizes, ",") {
		size, err := strconv.ParseFloat(text, 64)
		if err != nil || size < 1 {
			return fmt.Errorf("-sizes: %q is no positive number", text)
		}
		s.sizes = append(s.sizes, int64(size))
	}
	s.only = strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })
	if *profile != "" {
		f, err := os.Create(*profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour) // without a deadline, NATS allows a call only 5 s
	defer cancel()
	return topics[args[0]](ctx, s)
}

func (s settings) selects(name string) bool { return len(s.only) == 0 || slices.Contains(s.only, name) }

// noise returns bytes that do not compress. Generating them during a measurement would cost more than some of the calls.
func noise() []byte {
	data := make([]byte, 4_000_037) // chunks do not repeat, because no chunk size divides this
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// source repeats data without an end.
type source struct {
	data []byte
	at   int
}

func (s *source) Read(p []byte) (int, error) {
	n := copy(p, s.data[s.at:])
	s.at = (s.at + n) % len(s.data)
	return n, nil
}

func repeat(data []byte, size int64) io.Reader { return io.LimitReader(&source{data: data}, size) }

// cpuTime returns the user and system time of this process, which includes all members.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
