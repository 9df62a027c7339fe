package kv

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// A batch is far below the limits of a transaction, so that it delays other writers only
	// briefly.
	bulkBatchWrites = 1000
	bulkBatchBytes  = 256 << 10
	bulkInFlight    = 4
	// bulkTimeout limits the pauses of a batch that the store refuses with ErrOverloaded. The
	// error can be permanent, for example if there are too many leases.
	bulkTimeout = 10 * time.Second
)

// pipeline collects writes of type W into batches, and commits several batches at a time. It is the
// part that all bulk writers share.
type pipeline[W any] struct {
	ctx context.Context
	// commit applies the writes in one transaction, except for those that it marks as skipped.
	commit func([]*queued[W]) error

	// Used only by the caller's goroutine:
	next   int64           // number of the next write
	open   *bulkBatch[W]   // collects writes
	flying []*bulkBatch[W] // oldest first
	err    *BulkError

	mu       sync.Mutex // protects the fields below
	counts   BulkCounts
	failedAt int64 // number of the earliest write that has failed, or -1
}

type queued[W any] struct {
	BulkWrite
	write   W
	skipped bool
	outcome Outcome
}

// bulkBatch belongs to the goroutine that commits it until done is closed.
type bulkBatch[W any] struct {
	writes []*queued[W]
	bytes  int
	keys   map[string]bool // does not change once the batch is in flight
	// earlier has the done channels of the batches that were in flight before this one, and after
	// has those of them that share a key with it.
	earlier, after []chan struct{}
	done           chan struct{}
	err            error
	refused        *BulkWrite
}

func newPipeline[W any](ctx context.Context, commit func([]*queued[W]) error) *pipeline[W] {
	return &pipeline[W]{ctx: ctx, commit: commit, open: newBulkBatch[W](), failedAt: -1}
}

func newBulkBatch[W any]() *bulkBatch[W] {
	return &bulkBatch[W]{keys: map[string]bool{}, done: make(chan struct{})}
}

// add queues a write. It takes effect after all earlier writes that have one of the same keys.
func (p *pipeline[W]) add(name string, write W, size int, keys ...string) error {
	if p.err != nil {
		return p.err
	}
	b := p.open
	if len(b.writes) == bulkBatchWrites || b.bytes+size > bulkBatchBytes || slices.ContainsFunc(keys, func(k string) bool { return b.keys[k] }) {
		p.send()
		b = p.open
	}
	b.writes = append(b.writes, &queued[W]{BulkWrite: BulkWrite{p.next, name}, write: write, outcome: OutcomeNotDone})
	b.bytes += size
	p.next++
	for _, key := range keys {
		b.keys[key] = true
		for _, other := range p.flying {
			if other.keys[key] && !slices.Contains(b.after, other.done) {
				b.after = append(b.after, other.done)
			}
		}
	}
	if p.failedBefore(p.next) || p.ctx.Err() != nil {
		return p.flush()
	}
	return nil
}

// refuse completes the earlier writes, and then stops the pipeline because of an invalid write.
func (p *pipeline[W]) refuse(name string, err error) error {
	if p.err != nil {
		return p.err
	}
	w := BulkWrite{p.next, name}
	if p.flush() == nil {
		p.err = &BulkError{Err: withOutcome(err, OutcomeNotDone), Refused: &w}
	}
	p.err.NotWritten = append(p.err.NotWritten, w)
	return p.err
}

// send starts to commit the open batch, as soon as a slot is free.
func (p *pipeline[W]) send() {
	b := p.open
	if len(b.writes) == 0 {
		return
	}
	if len(p.flying) >= bulkInFlight {
		<-p.flying[0].done
		if p.flying[0].err == nil { // flush reports a batch that has failed
			p.flying = slices.Delete(p.flying, 0, 1)
		}
	}
	for _, other := range p.flying {
		b.earlier = append(b.earlier, other.done)
	}
	p.flying, p.open = append(p.flying, b), newBulkBatch[W]()
	go func() {
		defer close(b.done)
		waitAll(b.after)
		b.err = p.run(b, b.writes)
		p.record(b)
	}()
}

func waitAll(done []chan struct{}) {
	for _, c := range done {
		<-c
	}
}

// errOvertaken ends a batch because an earlier one has failed. Callers see the error of that one.
var errOvertaken = &Error{Outcome: OutcomeNotDone, Err: errors.New("an earlier write failed")}

// run commits some writes of b. If the store refuses them because of what they contain, run tries
// each half. This finds the write that is at fault, and also adapts to a store with low limits.
func (p *pipeline[W]) run(b *bulkBatch[W], writes []*queued[W]) error {
	err := p.try(writes)
	if !blamesWrites(err) {
		return err
	}
	if half := len(writes) / 2; half > 0 {
		if err := p.run(b, writes[:half]); err != nil {
			return err
		}
		return p.run(b, writes[half:])
	}
	if len(b.earlier) > 0 { // they may remove the cause, for example by giving up a unique value
		waitAll(b.earlier)
		b.earlier = nil
		return p.run(b, writes)
	}
	b.refused = &BulkWrite{writes[0].Number, writes[0].Key}
	return err
}

func blamesWrites(err error) bool {
	causes := []error{ErrTooLarge, ErrInvalidArgument, ErrLeaseNotFound, ErrPermissionDenied, ErrConflict, ErrIndexNotReady}
	return OutcomeOf(err) == OutcomeNotDone && !errors.Is(err, ErrNoLeader) && (isDuplicate(err) || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) }))
}

// try commits writes as one transaction, and notes their outcome.
func (p *pipeline[W]) try(writes []*queued[W]) error {
	for pause, paused := 10*time.Millisecond, time.Duration(0); ; pause = min(2*pause, time.Second) {
		writes = slices.DeleteFunc(slices.Clone(writes), func(w *queued[W]) bool { return w.skipped })
		switch {
		case len(writes) == 0:
			return nil
		case p.failedBefore(writes[0].Number):
			return errOvertaken
		case p.ctx.Err() != nil:
			return notDone("", Ended(p.ctx))
		}
		err := p.commit(writes)
		outcome := OutcomeOf(err)
		if err != nil && outcome == OutcomeDone { // the transaction ran, but its branch is unknown
			outcome = OutcomeUnknown
		}
		for _, w := range writes {
			w.outcome = outcome
		}
		if outcome != OutcomeNotDone || !errors.Is(err, ErrOverloaded) || paused >= bulkTimeout {
			return err
		}
		wait(p.ctx, pause)
		paused += pause
	}
}

func (p *pipeline[W]) record(b *bulkBatch[W]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range b.writes {
		switch {
		case w.skipped:
			p.counts.Skipped++
		case w.outcome == OutcomeDone:
			p.counts.Written++
		case p.failedAt < 0 || w.Number < p.failedAt:
			p.failedAt = w.Number
		}
	}
}

func (p *pipeline[W]) failedBefore(number int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failedAt >= 0 && p.failedAt < number
}

func (p *pipeline[W]) progress() BulkCounts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// flush waits for all writes. The error has the cause of the earliest failure.
func (p *pipeline[W]) flush() error {
	if p.err != nil {
		return p.err
	}
	p.send()
	var e BulkError
	for _, b := range p.flying {
		<-b.done
		if e.Err == nil {
			e.Err, e.Refused = b.err, b.refused
		}
		for _, w := range b.writes {
			switch {
			case w.skipped:
			case w.outcome == OutcomeNotDone:
				e.NotWritten = append(e.NotWritten, w.BulkWrite)
			case w.outcome == OutcomeUnknown:
				e.Unknown = append(e.Unknown, w.BulkWrite)
			}
		}
	}
	p.flying = nil
	if e.Err == nil {
		return nil
	}
	outcome := OutcomeNotDone
	if len(e.Unknown) > 0 {
		outcome = OutcomeUnknown
	}
	e.Err, p.err = withOutcome(e.Err, outcome), &e
	return p.err
}

// withOutcome returns the error of an inner call as an *Error with that outcome, and without the
// name of that call.
func withOutcome(err error, outcome Outcome) error {
	out := Error{Err: err}
	if e, ok := err.(*Error); ok {
		out = *e
	}
	out.Op, out.Outcome = "", outcome
	return &out
}
