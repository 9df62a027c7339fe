package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/flight"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// Config configures a Writer.
type Config struct {
	// MaxQueued limits the total size of operations that are waiting or in flight.
	MaxQueued int64
	// A batch that reaches FullBatch bytes is sent without waiting for more operations. MaxBatch is
	// the maximum size of a batch, and must be large enough for the largest operation.
	FullBatch, MaxBatch int
	// Open opens a new session in the log. It retries, and returns an error only if the writer must
	// stop.
	Open func(ctx context.Context) (command.SessionID, error)
	// Commit commits a batch to the log. It retries until there is a result or ctx is done. If it
	// fails, maybe reports whether the batch may have been applied. See Check.
	Commit func(ctx context.Context, batch []byte) (res *command.BatchResult, maybe bool, err error)
	// Ended returns the error for a call that returns early because ctx or limit is done.
	Ended func(ctx, limit context.Context) error
	// NetworkTime returns how much of a commit's time is spent in the network. It may be nil.
	NetworkTime func() time.Duration
	// Busy may be nil.
	Busy *busy.Meter
}

// Writer combines the operations of concurrent callers into numbered batches that belong to a
// session. Retries always send the same bytes, so the state machine applies each operation only
// once, even if requests or responses are lost.
type Writer struct {
	cfg  Config
	wake chan struct{} // receives a value when the queue should be sent; capacity 1
	idle sync.Pool     // *pendingOp values for reuse

	mu     sync.Mutex // guards the fields below
	queue  []*pendingOp
	queued int64 // size of queue
	bytes  int64 // size of queue and of batches in flight
	added  uint64
	closed bool
	lone   bool // whether the newest batch had only one operation
	places int  // how many are held

	session command.SessionID // NoSession if a session must be opened
	seq     uint64            // number of the newest batch
	// open contains the batches that have no result yet. Each new batch carries a low-water mark,
	// which is below all of their numbers. Invariant: a new batch's number is at most SessionWindow
	// above that mark. A slow batch therefore blocks new ones once they are that far ahead.
	open      map[uint64]*openBatch
	under     int           // batches in flight that belong to lost sessions
	answering int           // finished batches with callers that have not received their results yet
	awaited   int           // number of operations in all of the batches above
	window    flight.Window // counts the batches in flight

	batches, overloaded atomic.Uint64
}

const (
	// batchesInFlight is the base of the window: the most batches in flight in a local network.
	batchesInFlight = 2
	// If no more than fewOps operations are in flight, new ones are sent immediately instead of
	// waiting for a larger batch.
	fewOps = 4
	// maxBatchOps limits the number of operations in a batch, because a batch is applied as a whole.
	maxBatchOps = 4096
)

// pendingOp is an operation with a waiting caller. It is reused once the caller has received the
// result.
type pendingOp struct {
	// op refers to the caller's memory, so a waiting write takes none of its own. Only form reads it,
	// while it is in the queue. A caller that gives up takes it out of the queue for good.
	op    *command.Op
	size  int64       // of its encoding
	order uint64      // order of arrival
	done  chan Answer // capacity 1
	batch *openBatch  // set when the operation is sent; guarded by Writer.mu
	left  bool        // whether the caller has given up; guarded by Writer.mu
}

// Answer is the result of an operation.
type Answer struct {
	Result  command.OpResult
	Err     error
	Outcome kv.Outcome // only if Err is set
	Sent    time.Time  // when the operation was put into a batch; zero if it was not
}

// openBatch is a batch that has no result yet. It is retried for as long as at least one caller is
// waiting for it.
type openBatch struct {
	session command.SessionID
	seq     uint64
	raw     []byte
	sent    time.Time // when the batch was formed
	flight  flight.Flight
	ops     []*pendingOp
	waiting int // number of callers that are waiting
	cancel  context.CancelCauseFunc
}

// New returns a writer. It sends nothing until Run is called.
func New(cfg Config) *Writer {
	if cfg.NetworkTime == nil {
		cfg.NetworkTime = func() time.Duration { return 0 }
	}
	w := &Writer{cfg: cfg, wake: make(chan struct{}, 1), open: make(map[uint64]*openBatch)}
	// The leader's queue has the same limit as this one, and must hold the batches of all members.
	w.window = flight.Window{Base: batchesInFlight, Busy: cfg.Busy, Bytes: cfg.MaxQueued / 16, Wake: func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.signalLocked()
	}}
	return w
}

// Batches returns how many batches have been created so far.
func (w *Writer) Batches() uint64 { return w.batches.Load() }

// Overloaded returns how many operations were refused with kv.ErrOverloaded.
func (w *Writer) Overloaded() uint64 { return w.overloaded.Load() }

// Do commits one operation. It returns early if ctx or limit is done. If Err is nil, Result
// contains the operation's status. op must not change until Do returns, and is not read afterwards.
func (w *Writer) Do(ctx, limit context.Context, op *command.Op) Answer {
	return w.DoIn(ctx, limit, Place{}, op)
}

// DoIn is like Do, for an operation that may hold a place.
func (w *Writer) DoIn(ctx, limit context.Context, place Place, op *command.Op) Answer {
	p := w.pending(op)
	alone, err := w.enqueue(p, place)
	if err != nil {
		return Answer{Err: err, Outcome: kv.OutcomeNotDone}
	}
	if alone {
		w.sendAlone(ctx, limit, p)
	}
	select {
	case a := <-p.done:
		w.free(p)
		return a
	case <-ctx.Done():
	case <-limit.Done():
	}
	return w.leave(p, w.cfg.Ended(ctx, limit))
}

func (w *Writer) pending(op *command.Op) *pendingOp {
	p, ok := w.idle.Get().(*pendingOp)
	if !ok {
		p = &pendingOp{done: make(chan Answer, 1)}
	}
	p.op = op
	p.size = int64(command.OpLen(op))
	return p
}

// free returns p to the pool. The caller must already have received the result.
func (w *Writer) free(p *pendingOp) {
	p.op = nil
	p.batch = nil
	w.idle.Put(p)
}

// enqueue queues p. If alone is true, p is the only operation in the queue, and the caller must call
// sendAlone.
func (w *Writer) enqueue(p *pendingOp, place Place) (alone bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed && place.of == nil {
		return false, kv.ErrClosed
	}
	if w.bytes+p.size > w.cfg.MaxQueued {
		w.overloaded.Add(1)
		return false, fmt.Errorf("%w: %d bytes of writes are in flight; the limit is %d bytes", kv.ErrOverloaded, w.bytes, w.cfg.MaxQueued)
	}
	w.added++
	p.order = w.added
	w.bytes += p.size
	w.queued += p.size
	if w.queue = append(w.queue, p); !w.worthLocked() {
		return false, nil
	}
	if len(w.queue) == 1 && w.lone {
		return true, nil
	}
	w.signalLocked()
	return false, nil
}

// sendAlone sends p from its caller's goroutine, which saves waking two others. If more operations
// have been queued in the meantime, it leaves all of them to Run.
func (w *Writer) sendAlone(ctx, limit context.Context, p *pendingOp) {
	w.settle()
	b := w.form(p)
	if b == nil {
		return
	}
	sending, cancel := context.WithCancelCause(limit)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(kv.Ended(ctx)) })()
	w.send(sending, b)
}

// signalLocked wakes Run if it has something to do.
func (w *Writer) signalLocked() {
	if len(w.queue) == 0 && w.session != command.NoSession {
		return
	}
	wait.Wake(w.wake)
}

// leave is called when p's caller gives up. If p has not been put into a batch yet, the outcome is
// "not done". Otherwise, it is unknown, unless the result has just arrived.
func (w *Writer) leave(p *pendingOp, cause error) Answer {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case a := <-p.done:
		return a
	default:
	}
	if p.batch == nil {
		w.bytes -= p.size
		w.queued -= p.size
		w.queue = slices.DeleteFunc(w.queue, func(o *pendingOp) bool { return o == p })
		return Answer{Err: cause, Outcome: kv.OutcomeNotDone}
	}
	p.left = true
	if p.batch.waiting--; p.batch.waiting == 0 {
		p.batch.cancel(context.Canceled)
	}
	return Answer{Err: cause, Outcome: kv.OutcomeUnknown, Sent: p.batch.sent}
}

// Run sends batches until ctx is done, and returns once no batch is in flight.
func (w *Writer) Run(ctx context.Context) {
	var sending sync.WaitGroup
	defer sending.Wait()
	for w.ready(ctx) {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		}
		for w.next(ctx, &sending) && w.ready(ctx) {
		}
	}
}

// next sends the next batch. It returns false if there is nothing to send yet.
func (w *Writer) next(ctx context.Context, sending *sync.WaitGroup) bool {
	w.settle()
	b := w.form(nil)
	if b == nil {
		return false
	}
	ctx, cancel := context.WithCancelCause(ctx)
	w.mu.Lock()
	b.cancel = cancel
	if b.waiting == 0 {
		cancel(context.Canceled)
	}
	w.mu.Unlock()
	sending.Go(func() {
		defer cancel(nil)
		w.send(ctx, b)
	})
	return true
}

// settle waits for callers that have just received their results and are about to queue their next
// operations. Otherwise, the first of these operations would be sent in a batch of its own. If
// there is only one caller, the cost is negligible.
func (w *Writer) settle() {
	busy.Gather(func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.queue)
	})
}

// Reopen makes the writer open a new session, even if nothing is written.
func (w *Writer) Reopen() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.session = command.NoSession
	w.signalLocked()
}

// ready opens a session if there is none. It returns false if the writer must stop.
func (w *Writer) ready(ctx context.Context) bool {
	w.mu.Lock()
	has := w.session != command.NoSession
	w.mu.Unlock()
	if has {
		return ctx.Err() == nil
	}
	id, err := w.cfg.Open(ctx)
	if err != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.session, w.seq = id, 0
	w.under += len(w.open)
	clear(w.open)
	return true
}

// worthLocked reports whether the queue is worth sending now. A log entry costs as much as twenty
// operations, so operations that arrive while a batch is in flight normally wait for it to finish.
// They then share the next batch with new operations from the callers that have just received their
// results. Operations do not wait if only a few others are in flight, or if they fill an entry.
//
// With 512 callers, this increased the average batch from 235 to 490 operations, and the write rate
// by a sixth. We also tried sending a second batch once it was larger than the first by some
// factor. That did not help, because the callers remained split into two groups.
//
// If batches spend much of their time in the network, operations wait only for a fraction of it.
func (w *Writer) worthLocked() bool {
	return len(w.queue) > 0 && w.window.CanSend() &&
		(w.awaited <= fewOps || w.queued >= int64(w.cfg.FullBatch) || w.window.Wide() && w.window.Due())
}

// form creates a batch from the queued operations. It returns nil if they should wait, or if there
// is no session. If alone is not nil, form also returns nil unless alone is the only operation in the
// queue.
func (w *Writer) form(alone *pendingOp) *openBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.session == command.NoSession || alone != nil && (len(w.queue) != 1 || w.queue[0] != alone) {
		w.signalLocked()
		return nil
	}
	if w.lowWaterLocked()+command.SessionWindow <= w.seq {
		return nil // the next result wakes Run
	}
	if !w.worthLocked() {
		return nil
	}
	size, n := command.MaxBatchHeader, 0
	for ; n < min(len(w.queue), maxBatchOps); n++ {
		op := int(w.queue[n].size)
		if n > 0 && (size+op > w.cfg.MaxBatch || size > w.cfg.FullBatch) {
			break
		}
		size += op
	}
	ops := slices.Clone(w.queue[:n])
	w.queue = slices.Delete(w.queue, 0, n)
	low := w.lowWaterLocked()
	w.seq++
	b := &openBatch{session: w.session, seq: w.seq, sent: time.Now(), ops: ops, waiting: len(ops), cancel: func(error) {}}
	b.raw = command.AppendBatchHeader(make([]byte, 0, size), w.session, b.seq, low, len(ops))
	for _, p := range ops {
		b.raw = command.AppendOp(b.raw, p.op)
		w.queued -= p.size
		p.batch = b
	}
	b.flight = w.window.Begin(size)
	w.open[b.seq], w.lone = b, len(ops) == 1
	w.awaited += len(ops)
	w.batches.Add(1)
	return b
}

// lowWaterLocked returns the highest number up to which all batches have a result.
func (w *Writer) lowWaterLocked() uint64 {
	low := w.seq
	for seq := range w.open {
		low = min(low, seq-1)
	}
	return low
}

// send commits b and delivers the results to its callers.
func (w *Writer) send(ctx context.Context, b *openBatch) {
	res, maybe, err := w.cfg.Commit(ctx, b.raw)
	if err == nil && len(res.Ops) != len(b.ops) {
		err, maybe = fmt.Errorf("%w: the batch has %d results for %d operations", kv.ErrCorrupt, len(res.Ops), len(b.ops)), true
	}
	if err, again := w.ended(b, maybe, err); !again {
		crowded := b.answer(res, maybe, err)
		w.mu.Lock()
		w.answering--
		w.awaited -= len(b.ops)
		for _, p := range crowded {
			w.bytes += p.size
		}
		w.requeueLocked(crowded)
		w.signalLocked() // only after all callers have their results, so that their next operations share a batch
		w.mu.Unlock()
	}
}

// answer wakes a batch's callers, and returns the operations that did not fit into the batch. It
// runs without the writer's lock, because the callers queue their next operations right away.
func (b *openBatch) answer(res *command.BatchResult, maybe bool, err error) (crowded []*pendingOp) {
	for i, p := range b.ops {
		a := Answer{Err: err, Sent: b.sent}
		if err == nil {
			if a.Result = res.Ops[i]; a.Result.Status == command.NoSpace {
				crowded = append(crowded, p)
				continue
			}
		} else if !maybe {
			a.Outcome = kv.OutcomeNotDone
		}
		p.done <- a // p must not be used after this, because it may be reused
	}
	return crowded
}

// ended removes b from the batches that have no result yet. again is true if its operations were
// requeued.
func (w *Writer) ended(b *openBatch, maybe bool, err error) (_ error, again bool) {
	network := w.cfg.NetworkTime()
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.window.End(b.flight, network)
	} else {
		w.window.Cancel(b.flight)
	}
	if w.open[b.seq] == b {
		delete(w.open, b.seq)
	} else {
		w.under-- // the batch belongs to an earlier session
	}
	if errors.Is(err, ErrLost) {
		if w.session == b.session {
			w.session = command.NoSession
		}
		if !maybe {
			w.awaited -= len(b.ops)
			w.requeueLocked(b.ops)
			w.signalLocked()
			return nil, true
		}
		err = kv.ErrOutcomeUnknown
	}
	for _, p := range b.ops {
		w.bytes -= p.size
	}
	w.answering++
	return err, false
}

// requeueLocked requeues operations if it is certain that their original batch will never apply
// them. It sorts the queue by order of arrival, so that the oldest operation comes first in the
// next batch, where it always fits. Operations whose callers have given up are dropped.
func (w *Writer) requeueLocked(ops []*pendingOp) {
	if len(ops) == 0 {
		return
	}
	for _, p := range ops {
		if p.left {
			w.bytes -= p.size
			continue
		}
		p.batch = nil
		w.queued += p.size
		w.queue = append(w.queue, p)
	}
	slices.SortFunc(w.queue, func(a, b *pendingOp) int { return cmp.Compare(a.order, b.order) })
}

// Close makes the writer refuse new operations that hold no Place. Operations that it has already
// accepted continue until Run's ctx is done.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
}

// Drain waits until all operations have finished, or until limit is done. It returns an error if ctx is done first.
func (w *Writer) Drain(ctx, limit context.Context) error {
	for !w.Drained() && limit.Err() == nil {
		if ctx.Err() != nil {
			return kv.Ended(ctx)
		}
		wait.Retry(ctx, nil)
	}
	return nil
}

// Drained reports whether all operations have finished.
func (w *Writer) Drained() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue) == 0 && len(w.open) == 0 && w.under+w.answering+w.places == 0
}
