package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// This file lets Gets with Local, AtLeast or MaxStaleness share requests.
//
// Each kind of read has a lane, which is a reader with its own queue, window and senders. So a read
// only waits behind reads that need the same of the member, and a local read never waits for a quorum.
//
// A lane's request does not wait for the revisions of its callers, because one revision in the future
// would hold up the whole lane. Instead, the member reports the revision that it has, and the Gets that
// need a later one are sent again; see behind.go.

// maxStaleLanes limits the lanes for MaxStaleness, which has one for each duration. Gets with
// further durations do not share requests.
const maxStaleLanes = 8

// lane combines the Gets of one kind.
type lane struct {
	reader
	callers atomic.Int64 // Gets of this kind that are in progress
}

// lanes are all lanes of a client.
type lanes struct {
	c       *Client
	local   *lane
	atLeast *lane // unlike Local, AtLeast makes a single store delete overdue keys first

	mu    sync.Mutex              // protects the field below
	stale map[time.Duration]*lane // does not change once the client is closed
}

func (l *lanes) init(c *Client) {
	l.c = c
	l.local = newLane(c, &replkvv1.ReadOptions{Local: true})
	l.atLeast = newLane(c, &replkvv1.ReadOptions{AtLeast: 1}) // even an empty store has this revision
	l.stale = map[time.Duration]*lane{}
}

func newLane(c *Client, read *replkvv1.ReadOptions) *lane {
	l := new(lane)
	l.init(c, read)
	return l
}

// of returns the lane for Gets with these options, or nil if they do not share requests.
func (l *lanes) of(o kv.ReadOptions) *lane {
	switch {
	case o.AtLeast >= 0 && o == kv.ReadOptions{Local: true, AtLeast: o.AtLeast}:
		return l.local
	case o.AtLeast > 0 && o == kv.ReadOptions{AtLeast: o.AtLeast}:
		return l.atLeast
	case o.MaxStaleness >= time.Millisecond && o == kv.ReadOptions{MaxStaleness: o.MaxStaleness}:
		return l.ofStaleness(o.MaxStaleness)
	}
	return nil
}

func (l *lanes) ofStaleness(d time.Duration) *lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stale[d] == nil && len(l.stale) < maxStaleLanes && !l.c.closed.Load() {
		l.stale[d] = newLane(l.c, &replkvv1.ReadOptions{MaxStalenessMs: d.Milliseconds()})
	}
	return l.stale[d]
}

// readers returns the readers of all lanes.
func (l *lanes) readers() []*reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := []*reader{&l.local.reader, &l.atLeast.reader}
	for _, stale := range l.stale {
		all = append(all, &stale.reader)
	}
	return all
}

// get reads a key with options that belong to this lane.
func (l *lane) get(ctx context.Context, key string, o kv.ReadOptions) (kv.Item, error) {
	defer l.callers.Add(-1)
	if l.callers.Add(1) == 1 { // there is no company, and a request of its own costs less
		return l.c.getAlone(ctx, key, o)
	}
	ctx, cancel := l.c.deadline(ctx) // for all its requests together
	defer cancel()
	item, err := l.reader.get(ctx, key, o.AtLeast)
	if err == errAlone {
		return l.c.getAlone(ctx, key, o)
	}
	return item, err
}
