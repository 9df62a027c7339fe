package service

import (
	"context"
	"iter"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
)

// withBudget is a Backend whose reads return a large value only once the call's next message has space
// for it. Without space, they drop the value, wait, and read it again. withBudget lies below the checks
// of rights and the audit log, so those see each call once.
type withBudget struct {
	Backend
	answers *budget.Semaphore
}

func itemBytes(item *kv.Item) int { return len(item.Key) + len(item.Value) }

// reread returns the options for repeating a read at revision rev, which may be 0. The first read has
// waited for the state that it needs, and the state does not go back. So the leader need not be asked
// again, and no space is held while there is none.
func reread(rev kv.Revision) []kv.ReadOption {
	if rev == 0 {
		return []kv.ReadOption{kv.Local()}
	}
	return []kv.ReadOption{kv.Local(), kv.AtRevision(rev)}
}

func revisionOf[O kv.GetOption](opts []O) kv.Revision {
	var o kv.ReadOptions
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return o.Revision
}

func (b withBudget) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	slot := hint.WithSlot(ctx)
	defer slot.Release()
	for reading := context.Context(slot); ; reading = ctx { // a second read has space, and so needs no slot
		item, err := b.Backend.Get(reading, key, opts...)
		n := itemBytes(&item)
		if n <= netlimit.SmallAnswer {
			return item, err
		}
		answers := netlimit.AnswersOf(ctx, b.answers)
		if answers.Fits(n) {
			return item, err
		}
		slot.Release()
		if err := answers.Await(ctx, n); err != nil {
			return kv.Item{}, err
		}
		again := reread(revisionOf(opts))
		opts = nil
		for _, opt := range again {
			opts = append(opts, opt)
		}
	}
}

// ReadMany waits only for its first key. At a later one without space, it ends early, so that small
// values do not wait.
func (b withBudget) ReadMany(ctx context.Context, keys []string, fn func(kv.Item, error) bool, opts ...kv.ReadOption) error {
	answers := netlimit.AnswersOf(ctx, b.answers)
	slot := hint.WithSlot(ctx)
	for reading := context.Context(slot); ; reading = ctx {
		var size, need int
		err := b.Backend.ReadMany(reading, keys, func(item kv.Item, err error) bool {
			defer slot.Release()
			first := size == 0
			size += itemBytes(&item) + itemFraming
			if first && !answers.Fits(size) {
				need = size
				return false
			}
			return (first || answers.Fits(min(size, getManyBytes))) && fn(item, err)
		}, opts...)
		slot.Release()
		if err != nil || need == 0 {
			return err
		}
		if err := answers.Await(ctx, need); err != nil {
			return err
		}
		opts = reread(revisionOf(opts))
	}
}

// itemFraming is about how many bytes an item takes in a message, besides its key and its value.
const itemFraming = 32

// Scan needs the option ReadAt, and a loop that sends each large item at once. It leaves the
// backend's loop for each wait, because that loop keeps its latest values in memory.
func (b withBudget) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	answers := netlimit.AnswersOf(ctx, b.answers)
	if !answers.Limited() {
		return b.Backend.Scan(ctx, r, opts...)
	}
	return func(yield func(kv.Item, error) bool) {
		rest := scanRest{keys: r, answers: answers, slot: hint.WithSlot(ctx)}
		for _, opt := range opts {
			opt.ApplyScan(&rest.opts)
		}
		for items := b.Backend.Scan(rest.slot, r, opts...); ; items = b.Backend.Scan(rest.slot, rest.keys, rest.options()...) {
			need, more := rest.yield(items, yield)
			if !more {
				return
			}
			err := answers.AwaitWritten(ctx)
			if err == nil && rest.full {
				return
			}
			if err == nil {
				err = answers.Await(ctx, need)
			}
			if err != nil {
				yield(kv.Item{}, err)
				return
			}
		}
	}
}

// scanRest is what is left of a Scan.
type scanRest struct {
	keys    kv.Range
	opts    kv.ScanOptions
	answers netlimit.Answers
	slot    *hint.Slot
	full    bool // whether it has reached its limit
}

// yield passes items on until the Scan has to wait. That is before an item without space, whose size
// it returns, and after an item that the client will need some time to read.
func (s *scanRest) yield(items iter.Seq2[kv.Item, error], yield func(kv.Item, error) bool) (need int, more bool) {
	defer s.slot.Release()
	var last string
	for item, err := range items {
		n := itemBytes(&item)
		if !s.answers.Fits(n) {
			need, more = n, true
			break
		}
		s.slot.Release() // yield may wait for the client
		if !yield(item, err) || err != nil {
			return 0, false
		}
		if s.opts.Limit == 1 { // a cancellation frees the space of a large item only while the handler runs
			s.full = true
			return 0, n > budget.Medium
		}
		s.opts.Limit = max(0, s.opts.Limit-1)
		last = item.Key
		if n > budget.Medium {
			more = true
			break
		}
	}
	switch {
	case last == "" || !more:
	case s.opts.Reverse:
		s.keys = s.keys.Before(last)
	default:
		s.keys = s.keys.After(last)
	}
	return need, more
}

func (s *scanRest) options() []kv.ScanOption {
	opts := []kv.ScanOption{kv.Limit(s.opts.Limit)}
	for _, opt := range reread(*s.opts.ReadAt) {
		opts = append(opts, opt)
	}
	if s.opts.Reverse {
		opts = append(opts, kv.Reverse())
	}
	if s.opts.KeysOnly {
		opts = append(opts, kv.KeysOnly())
	}
	return opts
}

// Write repeats a transaction that only reads, until its result has space.
func (b withBudget) Write(ctx context.Context, batch *session.RemoteBatch) ([]session.RemoteResult, error) {
	w := &batch.Writes[0]
	if !batch.Single() || w.Kind != command.Txn || !w.Txn.ReadOnly() {
		return b.Backend.Write(ctx, batch)
	}
	slot := hint.WithSlot(ctx)
	defer slot.Release()
	for reading := context.Context(slot); ; reading = ctx { // a second read has space, and so needs no slot
		results, err := b.Backend.Write(reading, batch)
		if err != nil {
			return results, err
		}
		answers, n := netlimit.AnswersOf(ctx, b.answers), resultBytes(&results[0].Txn)
		if answers.Fits(n) {
			return results, nil
		}
		slot.Release()
		if err := answers.Await(ctx, n); err != nil {
			return nil, &kv.Error{Op: w.Name(), Outcome: kv.OutcomeNotDone, Err: err}
		}
	}
}

func resultBytes(res *kv.TxnResult) (n int) {
	for i := range res.Results {
		step := &res.Results[i]
		for j := range step.Items {
			n += itemBytes(&step.Items[j])
		}
		if step.Txn != nil {
			n += resultBytes(step.Txn)
		}
	}
	return n
}
