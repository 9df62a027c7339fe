package flight

import (
	"slices"
	"sync/atomic"
	"time"
)

// latencyBounds are the upper bounds of the buckets, in seconds. They cover both a write to a
// single fast disk and a write that has to wait for an election.
var latencyBounds = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

// Latencies counts durations without using a lock.
type Latencies struct {
	buckets [len(latencyBounds) + 1]atomic.Uint64
	nanos   atomic.Int64
}

// Since counts the time since began.
func (l *Latencies) Since(began time.Time) {
	d := time.Since(began)
	i, _ := slices.BinarySearch(latencyBounds[:], d.Seconds())
	l.buckets[i].Add(1)
	l.nanos.Add(int64(d))
}

// A Histogram has the fields of replkv.Histogram.
type Histogram struct {
	Bounds []float64
	Counts []uint64
	Sum    float64
}

// Read returns what has been counted.
func (l *Latencies) Read() Histogram {
	h := Histogram{Bounds: latencyBounds[:], Counts: make([]uint64, len(l.buckets)), Sum: time.Duration(l.nanos.Load()).Seconds()}
	for i := range l.buckets {
		h.Counts[i] = l.buckets[i].Load()
	}
	return h
}
