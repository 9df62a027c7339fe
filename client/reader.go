package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/kv"
)

// reader combines the Gets of concurrent callers into a few RPCs, just as writer does for writes. A
// Get only ever joins an RPC that has not been sent yet, so it is linearizable. Gets with options,
// or with gRPC metadata in their ctx, are sent on their own.
type reader struct {
	c *Client
	// wg counts the senders. Senders are added only while mu is held and closed is false.
	wg sync.WaitGroup

	mu      sync.Mutex // protects the fields below
	queue   []*pendingGet
	closed  bool
	senders int
}

// maxGets limits the number of keys per RPC. The server accepts 4096.
const maxGets = 512

// pendingGet is a Get that is waiting for its result.
type pendingGet struct {
	key  string
	ctx  context.Context
	done chan gotten // capacity 1
}

type gotten struct {
	item kv.Item
	err  *kv.Error
}

// sharable reports whether a Get may share an RPC with others.
func sharable(ctx context.Context, o *kv.ReadOptions) bool {
	md, _ := metadata.FromOutgoingContext(ctx)
	return len(md) == 0 && *o == (kv.ReadOptions{})
}

// get reads a key.
func (r *reader) get(ctx context.Context, key string) (kv.Item, error) {
	ctx, cancel := r.c.deadline(ctx)
	defer cancel()
	g := &pendingGet{key: key, ctx: ctx, done: make(chan gotten, 1)}
	if ctx.Err() != nil || !r.add(g) {
		return kv.Item{}, r.c.callError(ctx, "Get", reads, &kv.Error{Err: r.c.notReached(ctx, nil)})
	}
	var a gotten
	select {
	case a = <-g.done:
	case <-ctx.Done():
		a = r.leave(g)
	}
	if a.err != nil {
		return kv.Item{}, r.c.callError(ctx, "Get", reads, a.err)
	}
	return a.item, nil
}

// add queues g and makes sure that it will be sent. It returns false if the client is closed.
func (r *reader) add(g *pendingGet) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	r.queue = append(r.queue, g)
	if r.senders < batchesInFlight {
		r.senders++
		r.wg.Go(r.send)
	}
	return true
}

func (r *reader) leave(g *pendingGet) gotten {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case a := <-g.done:
		return a
	default:
	}
	r.queue = slices.DeleteFunc(r.queue, func(q *pendingGet) bool { return q == g })
	return gotten{err: &kv.Error{Err: r.c.notReached(g.ctx, r.c.unreachable())}}
}

// close makes add refuse further Gets. The senders still complete those that are already queued.
func (r *reader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

// send sends RPCs until the queue is empty.
func (r *reader) send() {
	for {
		gets := r.take()
		if len(gets) == 0 {
			return
		}
		r.ask(gets)
		busy.Yield() // let callers that have just received a result queue their next Get
	}
}

// take returns the next Gets from the queue. If it returns none, the sender must exit.
func (r *reader) take() []*pendingGet {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, size := 0, 0
	for ; n < min(len(r.queue), maxGets); n++ {
		if size += len(r.queue[n].key); n > 0 && size > maxBatchBytes {
			break
		}
	}
	gets := slices.Clone(r.queue[:n])
	r.queue = slices.Delete(r.queue, 0, n)
	if n == 0 {
		r.senders--
	}
	return gets
}

// ask sends RPCs until every Get has its result. A single response may not have room for all the
// values.
func (r *reader) ask(gets []*pendingGet) {
	var until time.Time
	for _, g := range gets {
		if d, _ := g.ctx.Deadline(); d.After(until) {
			until = d
		}
	}
	ctx, cancel := context.WithDeadlineCause(context.WithoutCancel(gets[0].ctx), until, errTimeout)
	defer cancel()
	defer context.AfterFunc(r.c.ctx, cancel)()
	for len(gets) > 0 {
		req := &replkvv1.GetManyRequest{Keys: make([][]byte, len(gets))}
		for i, g := range gets {
			req.Keys[i] = []byte(g.key)
		}
		var res *replkvv1.GetManyResponse
		err := r.c.round(ctx, "Get", reads, func(ctx context.Context, s services, opts ...grpc.CallOption) (err error) {
			res, err = s.GetMany(ctx, req, opts...)
			return err
		})
		n := len(res.GetResults())
		if err == nil && (n == 0 || n > len(gets)) {
			err = &kv.Error{Err: fmt.Errorf("%w: the response has %d results for %d keys", kv.ErrCorrupt, n, len(gets))}
		}
		if err != nil {
			for _, g := range gets {
				e := *err.(*kv.Error) // always a *kv.Error
				g.done <- gotten{err: &e}
			}
			return
		}
		for i, m := range res.GetResults() {
			gets[i].done <- answer(m)
		}
		gets = gets[n:]
	}
}

func answer(m *replkvv1.GetManyResult) gotten {
	switch {
	case len(m.GetError()) > 0:
		return gotten{err: restore(m.GetError())}
	case m.GetItem() == nil:
		return gotten{err: &kv.Error{Op: "Get", Outcome: kv.OutcomeNotDone, Err: kv.ErrNotFound}}
	}
	return gotten{item: itemFromProto(m.GetItem(), false)}
}
