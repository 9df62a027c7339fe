package statuspage

import (
	"math"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/replkv/replkv"
)

const (
	sampleEvery = 2 * time.Second
	keptPoints  = 900 // half an hour
)

// point contains the values of all charts at one point in time, in the order that page.js expects.
type point [11]number

// number is encoded as a JSON number with at most two decimal places, or as null if it is NaN.
type number float64

// MarshalJSON implements json.Marshaler.
func (n number) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(n)) {
		return []byte("null"), nil
	}
	return strconv.AppendFloat(nil, math.Round(float64(n)*100)/100, 'f', -1, 64), nil
}

// history keeps samples of a store's values.
type history struct {
	mu     sync.Mutex // protects points
	points []point    // oldest first
}

// run adds a point every 2 seconds until the store stops. It also shows each status to events, which may be nil.
func (h *history) run(db *replkv.DB, events *Recorder) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	before := newSample(db)
	h.add(gapAt(before.at)) // a page that stays open may have the points of the previous process
	for {
		select {
		case <-db.Done():
			return
		case <-tick.C:
		}
		now := newSample(db)
		suspended := now.at.Sub(before.at) >= sampleEvery*3/2
		if suspended {
			h.add(gapAt(before.at.Add(sampleEvery)))
		}
		h.add(newPoint(&before, &now))
		before = now
		if events != nil && !suspended { // a leader that has been suspended takes all others for silent
			events.notice(&now.Status)
		}
	}
}

// sample is the state of a member at one point in time.
type sample struct {
	replkv.Metrics
	replkv.Status
	at time.Time
}

func newSample(db *replkv.DB) sample { return sample{db.Metrics(), db.Status(), time.Now()} }

func (h *history) add(p point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.points) == keptPoints {
		h.points = h.points[1:]
	}
	h.points = append(h.points, p)
}

// since returns the points after the given Unix time in seconds.
func (h *history) since(after float64) []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, _ := slices.BinarySearchFunc(h.points, after, func(p point, after float64) int {
		if float64(p[0]) <= after {
			return -1
		}
		return 1
	})
	return append([]point{}, h.points[i:]...)
}

// gapAt returns a point without values, which interrupts the lines of the charts.
func gapAt(t time.Time) (p point) {
	for i := range p {
		p[i] = number(math.NaN())
	}
	p[0] = seconds(t)
	return p
}

func seconds(t time.Time) number { return number(t.UnixMilli()/10) / 100 }

func newPoint(before, now *sample) point {
	rate := func(n uint64) number { return number(float64(n) / now.at.Sub(before.at).Seconds()) }
	p99 := func(before, now replkv.Histogram) number { return number(1000 * quantile(.99, before, now)) }
	slowest := number(math.NaN()) // only the leader knows this
	if now.Role == "leader" {
		slowest = 0
		for _, m := range now.Members {
			if retired := m.Spare && m.Down; lagKnown(m) && !retired {
				slowest = max(slowest, number(m.Lag))
			}
		}
	}
	allWrites := rate(uint64(max(0, now.Revision-before.Revision)))
	if before.Health.State == replkv.Unavailable || before.Health.Cause == replkv.CauseCatchingUp {
		allWrites = number(math.NaN()) // this member may have applied old writes
	}
	return point{
		seconds(now.at),
		allWrites,
		rate(now.Writes - before.Writes),
		rate(now.Reads - before.Reads),
		p99(before.WriteLatency, now.WriteLatency), // ms
		p99(before.SyncLatency, now.SyncLatency),
		number(now.CommitIndex - min(now.AppliedIndex, now.CommitIndex)),
		slowest,
		number(now.StateBytes),
		number(now.LogBytes),
		number(memory()),
	}
}

// quantile estimates a quantile, in seconds, of the durations that were added to a histogram
// between two samples. It is NaN if none were added.
func quantile(q float64, before, now replkv.Histogram) float64 {
	var total, sum float64
	for i := range now.Counts {
		total += float64(now.Counts[i] - before.Counts[i])
	}
	low := 0.0
	for i, high := range now.Bounds {
		n := float64(now.Counts[i] - before.Counts[i])
		if n > 0 && sum+n >= q*total {
			return low + (high-low)*(q*total-sum)/n
		}
		sum, low = sum+n, high
	}
	if total == 0 {
		return math.NaN()
	}
	return low
}

// memory returns how many bytes Go's runtime has obtained from the operating system.
func memory() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64()
}
