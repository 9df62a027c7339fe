package system

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// A Workload is an operation that a number of callers execute repeatedly.
type Workload struct {
	Name    string
	Callers int
	Does    does
	Remote  bool // whether to use the system's client over TCP
	Steady  bool // runs until the system has reached a steady state; must be requested by name
}

type does int

const (
	sets   does = iota
	gets        // reads on the leader
	spread      // reads, with the callers distributed over all members
	mixed       // half writes and half reads
)

// Workloads lists all workloads, in the order in which a process runs them.
var Workloads = []Workload{
	{Name: "set1", Callers: 1, Does: sets},
	{Name: "set64", Callers: 64, Does: sets},
	{Name: "set512", Callers: 512, Does: sets},
	{Name: "steady", Callers: 512, Does: sets, Steady: true},
	{Name: "get1", Callers: 1, Does: gets},
	{Name: "get64", Callers: 64, Does: gets},
	{Name: "get512", Callers: 512, Does: gets},
	{Name: "getall512", Callers: 512, Does: spread},
	{Name: "grpcset64", Callers: 64, Does: sets, Remote: true},
	{Name: "grpcget64", Callers: 64, Does: gets, Remote: true},
	{Name: "mixed64", Callers: 64, Does: mixed},
}

// QuickWorkloads returns the names of the workloads that take only seconds.
func QuickWorkloads() string {
	var out []string
	for _, w := range Workloads {
		if !w.Steady {
			out = append(out, w.Name)
		}
	}
	return strings.Join(out, ",")
}

// Lasts returns how long to measure the workload: d, or the workload's default if d is 0.
func (w Workload) Lasts(d time.Duration) time.Duration {
	if w.Steady {
		return cmp.Or(d, 16*time.Minute)
	}
	return cmp.Or(d, 4*time.Second)
}

// Writes reports whether the workload writes.
func (w Workload) Writes() bool { return w.Does == sets || w.Does == mixed }

// Reads reports whether the workload reads.
func (w Workload) Reads() bool { return w.Does != sets }

// WorkloadNames returns the names of all workloads.
func WorkloadNames() []string {
	var out []string
	for _, w := range Workloads {
		out = append(out, w.Name)
	}
	return out
}

// FindWorkloads returns the workloads with the given names, in the order of Workloads.
func FindWorkloads(names []string) ([]Workload, error) {
	var out []Workload
	known := map[string]bool{}
	wanted := map[string]bool{}
	for _, n := range names {
		wanted[n] = true
	}
	for _, w := range Workloads {
		known[w.Name] = true
		if wanted[w.Name] {
			out = append(out, w)
		}
	}
	for n := range wanted {
		if !known[n] {
			return nil, fmt.Errorf("unknown workload %q; the workloads are %s", n, strings.Join(WorkloadNames(), ", "))
		}
	}
	return out, nil
}

// possible reports whether the system supports the workload.
func (w Workload) possible(s System) bool {
	_, remote := s.(Remoter)
	return (!w.Remote || remote) && (w.Does != spread || s.Readers() > 1)
}

// op returns the workload's operation, which accesses the system through kv.
func (w Workload) op(s System, kv KV, data *load.Data) func(context.Context, *load.Caller) error {
	set := func(ctx context.Context, c *load.Caller) error {
		return kv.Set(ctx, data.Key(c.Rand), data.Value(c.Rand))
	}
	get := func(ctx context.Context, c *load.Caller) error {
		return checkValue(data)(kv.Get(ctx, data.Key(c.Rand)))
	}
	switch w.Does {
	case sets:
		return set
	case gets:
		return get
	case spread:
		return func(ctx context.Context, c *load.Caller) error {
			return checkValue(data)(s.GetAny(ctx, c.Index%s.Readers(), data.Key(c.Rand)))
		}
	}
	return func(ctx context.Context, c *load.Caller) error {
		if c.Rand.IntN(2) == 0 {
			return set(ctx, c)
		}
		return get(ctx, c)
	}
}

func checkValue(data *load.Data) func(v []byte, err error) error {
	return func(v []byte, err error) error {
		if err == nil && len(v) != data.ValueSize {
			return errMissing
		}
		return err
	}
}
