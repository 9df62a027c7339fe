package reader

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/pprof"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// Argument makes a system's binary serve requests.
const Argument = "reader"

// A Request is one measurement. The answer is a load.Cost.
type Request struct {
	Op      Op
	Starts  []int  // the first key of each read, as a position among the sorted keys
	Keys    int    // how many keys each read covers
	Profile string // file for a CPU profile; optional
}

const (
	getCallers   = 64
	rangeCallers = 4
)

// Requested reports whether the command line is Argument.
func Requested() bool { return len(os.Args) == 2 && os.Args[1] == Argument }

// Main is the main function of a system's binary if Requested is true.
func Main(system string, open Open) {
	if err := Serve(open, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", system, err)
		os.Exit(1)
	}
}

// Serve reads a Config and then Requests as JSON, and answers them until in ends.
func Serve(open Open, in io.Reader, out io.Writer) (err error) {
	// A deadline replaces the stores' own timeouts, which a busy machine can exceed.
	ctx, cancel := context.WithTimeout(context.Background(), 24*time.Hour)
	defer cancel()
	var c Config
	requests, answers := json.NewDecoder(in), json.NewEncoder(out)
	if err := requests.Decode(&c); err != nil {
		return err
	}
	store, err := open(ctx, c)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	s := server{store, c.Data, c.Data.sorted()}
	text() // so that no measurement includes making it
	for {
		var r Request
		if err := requests.Decode(&r); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		cost, err := s.measure(ctx, r)
		if err != nil {
			return fmt.Errorf("%s: %w", r.Op, err)
		}
		if err := answers.Encode(cost); err != nil {
			return err
		}
	}
}

type server struct {
	store Store
	data  Data
	ids   []id // sorted
}

func (s server) measure(ctx context.Context, r Request) (_ load.Cost, err error) {
	if r.Op == Total {
		return load.Spent(), nil
	}
	run := s.prepare(r)
	if r.Profile != "" {
		var f *os.File
		if f, err = os.Create(r.Profile); err != nil {
			return load.Cost{}, err
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		if err := pprof.StartCPUProfile(f); err != nil {
			return load.Cost{}, err
		}
		defer pprof.StopCPUProfile()
	}
	before := load.Spent()
	err = run(ctx)
	return load.Spent().Since(before), err
}

// prepare returns the part of a request that is measured.
func (s server) prepare(r Request) func(context.Context) error {
	from, to := make([]string, len(r.Starts)), make([]string, len(r.Starts))
	for i, at := range r.Starts {
		from[i], to[i] = s.ids[at].key(), s.ids[at+r.Keys-1].key()+"\x00"
	}
	return func(ctx context.Context) error {
		switch r.Op {
		case Load:
			return s.store.Load(ctx, s.data)
		case Compact:
			if c, ok := s.store.(Compacter); ok {
				return c.Compact(ctx)
			}
			return nil
		case Get:
			return load.Each(ctx, min(getCallers, len(from)), len(from), func(ctx context.Context, i int, _ *rand.Rand) error {
				value, err := s.store.Get(ctx, from[i])
				if err == nil && !bytes.Equal(value, s.data.value(s.ids[r.Starts[i]])) {
					err = fmt.Errorf("%s has a wrong value", from[i])
				}
				return err
			})
		}
		return load.Each(ctx, min(rangeCallers, len(from)), len(from), func(ctx context.Context, i int, _ *rand.Rand) error {
			return s.readRange(ctx, r.Op, from[i], to[i], s.ids[r.Starts[i]:][:r.Keys])
		})
	}
}

// readRange reads a range, which must contain the keys in want.
func (s server) readRange(ctx context.Context, op Op, from, to string, want []id) error {
	seen, right := 0, 0
	n, err := s.store.Range(ctx, op, from, to, func(value []byte) {
		at := seen
		if op == Reverse {
			at = len(want) - 1 - seen
		}
		if seen++; seen <= len(want) && bytes.Equal(value, s.data.value(want[at])) {
			right++
		}
	})
	if err == nil && (n != len(want) || op.ScansValues() && right != n) {
		err = fmt.Errorf("%d keys and %d right values from %s, want %d", n, right, from, len(want))
	}
	return err
}
