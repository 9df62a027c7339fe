package client

import (
	"context"
	"errors"
	"sync/atomic"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// This file handles the Gets with AtLeast whose shared request has found the member behind. That is
// common, because a follower may answer a write before it has applied the write.
//
// These Gets share one more request, which waits for the lowest of their revisions. None of them waits
// longer than it has to, and the request does not count in the lane's window, so it holds up no other Get.
// A caller that needs a still later revision then waits in a request of its own.

// errAlone is returned by reader.get if the caller has to send a request of its own.
var errAlone = errors.New("no shared request has read the key")

// askAgain takes over the Gets that sent has left without a result. Only a sender may call it.
func (r *reader) askAgain(gets []*pendingGet, sent *request) {
	if len(gets) < 2 {
		sendAlone(gets)
		return
	}
	r.mu.Lock()
	values := r.valuesOf(gets)
	r.mu.Unlock()
	r.wg.Go(func() {
		ctx, cancel := r.c.detach(values, latest(gets))
		defer cancel()
		defer afterAllLeft(gets, cancel)()
		read := &replkvv1.ReadOptions{Local: r.read.GetLocal(), AtLeast: int64(lowestRevision(gets))}
		behind, _ := r.ask(ctx, gets, sent, read)
		sendAlone(behind)
	})
}

func sendAlone(gets []*pendingGet) {
	for _, g := range gets {
		g.done <- gotten{alone: true}
	}
}

func lowestRevision(gets []*pendingGet) kv.Revision {
	lowest := gets[0].atLeast
	for _, g := range gets {
		lowest = min(lowest, g.atLeast)
	}
	return lowest
}

// afterAllLeft calls fn once the contexts of all gets are done, unless stop is called first. A request
// for a revision that never comes would otherwise last until their deadline.
func afterAllLeft(gets []*pendingGet, fn func()) (stop func()) {
	var left atomic.Int64
	stops := make([]func() bool, len(gets))
	for i, g := range gets {
		stops[i] = context.AfterFunc(g.ctx, func() {
			if left.Add(1) == int64(len(gets)) {
				fn()
			}
		})
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}
