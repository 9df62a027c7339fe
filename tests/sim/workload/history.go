package workload

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
)

// Op is an operation in the recorded history. It is used by all workloads.
type Op struct {
	Client int
	Member string // the member that was called
	Kind   string
	Key    string // for operations on a single key

	// The arguments.
	Puts        map[string]string // key -> value
	Dels        []string
	Under       string           // the operation deletes all keys with this prefix; Dels contains those that were deleted
	If          replkv.Revision  // if Conditional is set: the required ModRevision of Key
	When        []replkv.Compare // the comparisons in a transaction
	At          replkv.Revision  // the revision requested for a read
	Age         time.Duration    // the maximum staleness requested for a read
	Conditional bool
	Prefix      string // the prefix of a scan; all keys with this prefix that are not in Read were absent
	Stale       bool   // the read does not have to be linearizable, but must not return a state older than Least

	// The results.
	Read     map[string]replkv.Item // absent keys have a zero Item
	Deleted  int64
	Revision replkv.Revision // the revision of a write, or the revision that a transaction read; 0 if unknown
	Outcome  replkv.Outcome
	Err      error

	// Call and Return order the operations. They come from a counter that is incremented on each
	// event. Return is the constant open if the outcome is unknown.
	Call, Return int64
	Began, Ended time.Time       // virtual time
	After        replkv.Revision // the highest revision that any client had seen before the call
	Least, Most  replkv.Revision // the revisions that a read may use; Most is 0 if there is no upper limit
}

// open is the value of Return for an operation that may still take effect at any later time.
const open = math.MaxInt64

// Known reports whether the operation was executed and its result is known.
func (o *Op) Known() bool { return o.Outcome == replkv.OutcomeDone && o.Err == nil }

// Writes reports whether the operation was meant to change something.
func (o *Op) Writes() bool { return len(o.Puts)+len(o.Dels) > 0 || o.Under != "" }

// dropped reports whether the operation was executed but its result was lost.
func (o *Op) dropped() bool { return o.Outcome == replkv.OutcomeDone && o.Err != nil }

// deletes reports whether the operation may have deleted key.
func (o *Op) deletes(key string) bool {
	return slices.Contains(o.Dels, key) || o.Under != "" && !o.Known() && strings.HasPrefix(key, o.Under)
}

func (o *Op) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "client %d on %s: %s", o.Client, o.Member, o.Kind)
	if o.Key != "" {
		fmt.Fprintf(&b, " %s", o.Key)
	}
	if o.Conditional {
		fmt.Fprintf(&b, " if at %d", o.If)
	}
	for _, k := range slices.Sorted(maps.Keys(o.Puts)) {
		fmt.Fprintf(&b, " %s:=%.40q", k, o.Puts[k])
	}
	if o.Under != "" {
		fmt.Fprintf(&b, " all of %s:", o.Under)
	}
	for _, k := range o.Dels {
		fmt.Fprintf(&b, " -%s", k)
	}
	if o.Err != nil {
		fmt.Fprintf(&b, " -> %v: %v", o.Outcome, o.Err)
		return b.String()
	}
	fmt.Fprintf(&b, " -> revision %d", o.Revision)
	for _, k := range slices.Sorted(maps.Keys(o.Read)) {
		it := o.Read[k]
		fmt.Fprintf(&b, " %s=%.40q (%d, version %d)", k, it.Value, it.ModRevision, it.Version)
	}
	return b.String()
}

// history records operations.
type history struct {
	mu      sync.Mutex // protects the fields below
	clock   int64
	highest replkv.Revision
	acked   []moment // earlier values of highest, and when they were reached
	ops     []*Op
}

type moment struct {
	at  time.Time
	rev replkv.Revision
}

func (h *history) begin(op *Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	op.Call, op.Began, op.After = h.clock, time.Now(), h.highest
	if !op.Stale {
		op.Least = op.After
	}
}

// end records the outcome of an operation. Failed reads are omitted, because they provide no
// information.
func (h *history) end(op *Op, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	op.Return, op.Ended, op.Err, op.Outcome = h.clock, time.Now(), err, replkv.OutcomeOf(err)
	if op.Outcome == replkv.OutcomeUnknown {
		op.Return = open
	}
	h.ops = append(h.ops, op)
	if !op.Known() {
		return
	}
	high := op.Revision
	for _, it := range op.Read {
		high = max(high, it.ModRevision)
	}
	if high > h.highest {
		h.highest = high
		h.acked = append(h.acked, moment{op.Ended, high})
	}
}

// note records an operation that was not made by a client.
func (r *Load) note(op *Op, call func() error) error {
	r.hist.begin(op)
	err := call()
	r.hist.end(op, err)
	return err
}

// known returns the number of operations that were executed and whose results are known.
func (h *history) known() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.ops {
		if o.Known() {
			n++
		}
	}
	return n
}

// ackedBefore returns the highest revision that any client had seen at the given time.
func (h *history) ackedBefore(at time.Time) (rev replkv.Revision) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.acked {
		if m.at.After(at) {
			break
		}
		rev = m.rev
	}
	return rev
}

// of returns the operations of these kinds.
func (h *history) of(kinds ...string) (out []*Op) {
	for _, o := range h.ops {
		if slices.Contains(kinds, o.Kind) {
			out = append(out, o)
		}
	}
	return out
}
