package kvtest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// Sessions records the results of batches, as the state machine does.
type Sessions struct {
	mu     sync.Mutex // guards the fields below; held while a batch is being executed
	open   map[session.RemoteID]*fakeSession
	next   uint64
	opened int
}

type fakeSession struct {
	low     uint64
	batches map[uint64]*doneBatch
}

type doneBatch struct {
	writes  []session.RemoteWrite
	results []session.RemoteResult
}

// window is how far a batch's number may be above the low-water mark.
const window = 64

// NewSessions returns an empty Sessions.
func NewSessions() *Sessions {
	return &Sessions{open: make(map[session.RemoteID]*fakeSession)}
}

// Evict ends all sessions.
func (s *Sessions) Evict() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.open)
}

// Opened returns how many sessions have been opened.
func (s *Sessions) Opened() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened
}

// OpenSession implements service.Backend.
func (f *Fake) OpenSession(ctx context.Context) (id session.RemoteID, err error) {
	err = f.begin(ctx, "OpenSession")
	f.mu.Unlock()
	if err != nil {
		return id, err
	}
	s := f.Sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next++
	s.opened++
	binary.BigEndian.PutUint64(id[:], s.next)
	s.open[id] = &fakeSession{batches: make(map[uint64]*doneBatch)}
	return id, nil
}

// Write implements service.Backend. Before is called with "Write" and can make the whole batch
// fail. The individual operations are also counted as calls.
func (f *Fake) Write(ctx context.Context, b *session.RemoteBatch) ([]session.RemoteResult, error) {
	if b.Single() {
		return []session.RemoteResult{f.write(ctx, &b.Writes[0])}, nil
	}
	err := f.begin(ctx, "Write")
	f.mu.Unlock()
	if err != nil {
		return nil, err
	}
	results, err := f.once(b)
	if err == nil && f.After != nil {
		err = f.After(ctx, "Write")
	}
	if err != nil {
		return nil, fail("Write", err)
	}
	return results, nil
}

// once executes a batch, unless it has already been executed.
func (f *Fake) once(b *session.RemoteBatch) ([]session.RemoteResult, error) {
	f.Sessions.mu.Lock()
	defer f.Sessions.mu.Unlock()
	s := f.Sessions.open[b.Session]
	switch {
	case s == nil:
		return nil, kv.ErrSessionNotFound
	case b.Seq <= s.low:
		return nil, &kv.Error{Op: "Write", Err: kv.ErrOutcomeUnknown}
	case b.Seq > max(s.low, b.LowWater)+window:
		return nil, fmt.Errorf("%w: batch number %d is too far above the low-water mark", kv.ErrInvalidArgument, b.Seq)
	}
	if done := s.batches[b.Seq]; done != nil {
		if !slices.EqualFunc(done.writes, b.Writes, same) {
			return nil, fmt.Errorf("%w: a different batch was already applied with the number %d", kv.ErrInvalidArgument, b.Seq)
		}
		return slices.Clone(done.results), nil
	}
	done := &doneBatch{writes: b.Writes}
	for i := range b.Writes {
		done.results = append(done.results, f.write(context.WithValue(context.Background(), inBatch{}, true), &b.Writes[i]))
	}
	s.batches[b.Seq] = done
	for s.low < b.LowWater {
		s.low++
		delete(s.batches, s.low)
	}
	return slices.Clone(done.results), nil
}

// SetWith sets all options of a Set at once.
type SetWith kv.SetOptions

// ApplySet implements kv.SetOption.
func (o SetWith) ApplySet(to *kv.SetOptions) { *to = kv.SetOptions(o) }

func same(a, b session.RemoteWrite) bool {
	a.Set.Prev, b.Set.Prev = nil, nil
	return a.Kind == b.Kind && a.Key == b.Key && bytes.Equal(a.Value, b.Value) && a.Range == b.Range && a.Set == b.Set && a.Delete == b.Delete &&
		a.Delta == b.Delta && a.Lease == b.Lease && a.TTL == b.TTL && reflect.DeepEqual(a.Txn, b.Txn)
}

// write executes a single operation.
func (f *Fake) write(ctx context.Context, w *session.RemoteWrite) (r session.RemoteResult) {
	switch {
	case w.Refused != nil:
		r.Err = fail(w.Name(), w.Refused)
	case w.Kind == command.Set:
		r.Revision, r.Err = f.Set(ctx, w.Key, w.Value, SetWith(w.Set))
		if w.Set.Prev != nil && w.Set.Prev.Key != "" {
			r.Prev = []kv.Item{*w.Set.Prev}
		}
	case w.Kind == command.Add:
		r.Sum, r.Err = f.Add(ctx, w.Key, w.Delta, SetWith(w.Set))
	case w.Kind == command.Txn:
		r.Txn, r.Err = f.Txn(ctx, w.Txn)
		r.Revision = r.Txn.Revision
	case w.Kind == command.Grant:
		_, r.Err = f.Grant(ctx, w.TTL, kv.WithLeaseID(w.Lease))
	case w.Kind == command.Revoke:
		r.Err = f.Revoke(ctx, w.Lease)
	default:
		var opts []kv.DeleteOption
		if w.Delete.Conditional {
			opts = append(opts, kv.IfRevision(w.Delete.IfRevision))
		}
		if w.Delete.ReturnPrev {
			opts = append(opts, kv.ReturnPrev())
		}
		if w.Kind == command.Delete {
			r.DeleteResult, r.Err = f.Delete(ctx, w.Key, opts...)
		} else {
			r.DeleteResult, r.Err = f.DeleteRange(ctx, w.Range, opts...)
		}
	}
	return r
}

// inBatch marks the ctx of an operation in a batch. Before is not called for such an operation,
// because it has already been called for the batch.
type inBatch struct{}
