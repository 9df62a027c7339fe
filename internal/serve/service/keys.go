package service

import (
	"context"
	"fmt"
	"iter"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Keys is the part of the KV service that is also served over HTTP. Its writes return the status
// that gRPC would send.
type Keys interface {
	Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error)
	Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error]
	Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error]
	Set(context.Context, *replkvv1.SetRequest) (*replkvv1.SetResponse, error)
	Delete(context.Context, *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error)
}

// NewKeys returns the Keys that Register would serve. At most atOnce Gets and as many Scans read
// the state at a time, so the body of a Scan's loop must not wait.
func NewKeys(b Backend, o Options, atOnce int) Keys {
	b = guard(inTurns{b, make(wait.Slots, atOnce), make(wait.Slots, atOnce)}, o)
	return keys{b, &kvServer{b: b}}
}

type keys struct {
	Backend
	server *kvServer
}

func (k keys) Set(ctx context.Context, req *replkvv1.SetRequest) (*replkvv1.SetResponse, error) {
	return k.server.Set(ctx, req)
}

func (k keys) Delete(ctx context.Context, req *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error) {
	return k.server.Delete(ctx, req)
}

// inTurns limits the memory of values that are being read, whose size nobody knows before.
type inTurns struct {
	Backend
	gets, scans wait.Slots
}

// turnPatience is how long a read waits for those before it.
const turnPatience = 10 * time.Second

// take takes a slot. It first waits for the leader, so that no slot is taken during a round trip.
// With the option that it returns, a read is linearizable without another one.
func (b inTurns) take(ctx context.Context, slots wait.Slots) (kv.ReadOption, error) {
	rev, err := b.Revision(ctx)
	if err != nil {
		return nil, err
	}
	select {
	case slots <- struct{}{}:
		return kv.AtLeast(rev), nil
	default: // which saves the timer
	}
	select {
	case slots <- struct{}{}:
		return kv.AtLeast(rev), nil
	case <-time.After(turnPatience):
		return nil, fmt.Errorf("%w: too many reads wait for the disk", kv.ErrOverloaded)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b inTurns) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	current, err := b.take(ctx, b.gets)
	if err != nil {
		return kv.Item{}, err
	}
	defer func() { <-b.gets }()
	return b.Backend.Get(ctx, key, append(opts, current)...)
}

func (b inTurns) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		current, err := b.take(ctx, b.scans)
		if err != nil {
			yield(kv.Item{}, err)
			return
		}
		defer func() { <-b.scans }()
		b.Backend.Scan(ctx, r, append(opts, current)...)(yield)
	}
}
