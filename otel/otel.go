// Package replkvotel uses OpenTelemetry to trace an application's calls to a replkv store, and logs
// slow calls:
//
//	store := replkvotel.New(db, replkvotel.Options{SlowAfter: time.Second})
//	item, err := store.Get(ctx, "username")
//
// It is a separate module, so that programs that import replkv do not also depend on OpenTelemetry.
package replkvotel

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/kv"
)

// Options configures a Store. The zero value is valid.
type Options struct {
	// TracerProvider creates the spans. It defaults to OpenTelemetry's global provider.
	TracerProvider trace.TracerProvider
	// Keys adds the key or range of each call to its span and log message. It is off by default,
	// because keys may be confidential.
	Keys bool
	// SlowAfter is how long a call may take before it is logged as slow. 0 disables these messages.
	SlowAfter time.Duration
	// Logger receives the messages about slow calls. It defaults to slog.Default().
	Logger *slog.Logger
}

// Store passes all calls on to another store. Each call has a span named after the method, such as
// replkv.Get. Watch and KeepAlive have no spans, because they may run for as long as the process
// does.
//
// A Store can also be used for the locks and elections of package concurrency.
type Store struct {
	store  concurrency.Store
	o      Options
	tracer trace.Tracer
}

var _ concurrency.Store = (*Store)(nil)

// New returns a Store that passes all calls on to store, such as a *replkv.DB or a *client.Client.
func New(store concurrency.Store, o Options) *Store {
	if o.TracerProvider == nil {
		o.TracerProvider = otel.GetTracerProvider()
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return &Store{store, o, o.TracerProvider.Tracer("github.com/replkv/replkv/otel")}
}

// Unwrap returns the store that s passes its calls on to. A transaction needs it to find the keys of
// a table or a queue; see kv.Tx.For.
func (s *Store) Unwrap() kv.KV { return s.store }

type stoppable interface{ Done() <-chan struct{} }

var _ stoppable = (*Store)(nil)

// Done returns a channel that is closed when the store has stopped, or nil if the store does not
// provide one. Sessions of package concurrency end when the channel is closed.
func (s *Store) Done() <-chan struct{} {
	if store, ok := s.store.(stoppable); ok {
		return store.Done()
	}
	return nil
}

// call is a traced call in progress.
type call struct {
	s     *Store
	span  trace.Span
	op    string
	keys  string // "" if they must not be shown
	began time.Time
	outer func(kv.WriteTimes) // the caller's own trace function, or nil

	mu     sync.Mutex
	writes kv.WriteTimes // sum of all writes in the call
}

func (s *Store) begin(ctx context.Context, op string, keys kv.Range) (context.Context, *call) {
	ctx, span := s.tracer.Start(ctx, "replkv."+op, trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("db.system.name", "replkv"), attribute.String("db.operation.name", op)))
	c := &call{s: s, span: span, op: op, began: time.Now(), outer: kv.WriteTrace(ctx)}
	if s.o.Keys && !keys.IsZero() {
		c.keys = fmt.Sprint(keys)
		if key, ok := keys.Single(); ok {
			c.keys = strconv.Quote(key)
		}
		span.SetAttributes(attribute.String("replkv.keys", c.keys))
	}
	return kv.TraceWrites(ctx, c.wrote), c
}

// wrote adds the times of a write to the call.
func (c *call) wrote(t kv.WriteTimes) {
	if c.outer != nil {
		c.outer(t)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes.Queued += t.Queued
	c.writes.Commit += t.Commit
}

// answers contains the errors that merely describe the data. A call that returns one of them did
// not fail.
var answers = []error{kv.ErrNotFound, kv.ErrConflict, kv.ErrLeaseNotFound}

func (c *call) end(err error) {
	took := time.Since(c.began)
	c.mu.Lock()
	writes := c.writes
	c.mu.Unlock()
	if writes != (kv.WriteTimes{}) {
		c.span.SetAttributes(attribute.Float64("replkv.queued", writes.Queued.Seconds()), attribute.Float64("replkv.commit", writes.Commit.Seconds()))
	}
	if err != nil {
		c.span.SetAttributes(attribute.String("replkv.outcome", kv.OutcomeOf(err).String()))
		if !slices.ContainsFunc(answers, func(a error) bool { return errors.Is(err, a) }) {
			kind := errorType(err)
			c.span.SetAttributes(attribute.String("error.type", kind)) // backends count each span with this attribute as a failure
			c.span.SetStatus(codes.Error, kind)
		}
	}
	c.span.End()
	if c.s.o.SlowAfter == 0 || took < c.s.o.SlowAfter {
		return
	}
	args := []any{"op", c.op, "took", took}
	if writes != (kv.WriteTimes{}) {
		args = append(args, "queued", writes.Queued, "commit", writes.Commit)
	}
	if c.keys != "" {
		args = append(args, "keys", c.keys)
	}
	if id := c.span.SpanContext().TraceID(); id.IsValid() {
		args = append(args, "trace", id)
	}
	if err != nil {
		args = append(args, "error.type", errorType(err), "outcome", kv.OutcomeOf(err).String())
	}
	c.s.o.Logger.Warn("slow operation", args...)
}

// traced runs fn in a span.
func traced[T any](ctx context.Context, s *Store, op string, keys kv.Range, fn func(context.Context) (T, error)) (res T, err error) {
	ctx, c := s.begin(ctx, op, keys)
	defer func() { c.end(err) }() // even if fn panics
	return fn(ctx)
}

// Get implements kv.KV. Of the Gets that Find or Jobs makes for a batch of rows, only the first has
// a span, and one that fails.
func (s *Store) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if loop := hint.LoopOf(ctx); loop != nil && loop.IsLaterKey(key) {
		item, err := s.store.Get(ctx, key, opts...)
		if err != nil && !errors.Is(err, kv.ErrNotFound) {
			_, c := s.begin(ctx, "Get", kv.Key(key))
			c.end(err)
		}
		return item, err
	}
	return traced(ctx, s, "Get", kv.Key(key), func(ctx context.Context) (kv.Item, error) { return s.store.Get(ctx, key, opts...) })
}

// Set implements kv.KV.
func (s *Store) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	return traced(ctx, s, "Set", kv.Key(key), func(ctx context.Context) (kv.Revision, error) { return s.store.Set(ctx, key, value, opts...) })
}

// Add implements kv.Adder.
func (s *Store) Add(ctx context.Context, key string, delta int64, opts ...kv.SetOption) (int64, error) {
	return traced(ctx, s, "Add", kv.Key(key), func(ctx context.Context) (int64, error) { return kv.Add(ctx, s.store, key, delta, opts...) })
}

// Delete implements kv.KV.
func (s *Store) Delete(ctx context.Context, key string, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	return traced(ctx, s, "Delete", kv.Key(key), func(ctx context.Context) (kv.DeleteResult, error) { return s.store.Delete(ctx, key, opts...) })
}

// DeleteRange implements kv.KV.
func (s *Store) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	return traced(ctx, s, "DeleteRange", r, func(ctx context.Context) (kv.DeleteResult, error) { return s.store.DeleteRange(ctx, r, opts...) })
}

// GetMany implements kv.KV.
func (s *Store) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	return traced(ctx, s, "GetMany", kv.Range{}, func(ctx context.Context) (map[string]kv.Item, error) { return s.store.GetMany(ctx, keys...) })
}

// Txn implements kv.KV.
func (s *Store) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	return traced(ctx, s, "Txn", kv.Range{}, func(ctx context.Context) (kv.TxnResult, error) { return s.store.Txn(ctx, t) })
}

// View implements kv.KV.
func (s *Store) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	_, err := traced(ctx, s, "View", kv.Range{}, func(ctx context.Context) (any, error) { return nil, s.store.View(ctx, fn, opts...) })
	return err
}

// Update implements kv.KV. The span has an event for each run of fn.
func (s *Store) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return traced(ctx, s, "Update", kv.Range{}, func(ctx context.Context) (kv.Revision, error) {
		return s.store.Update(ctx, func(tx *kv.Tx) error {
			trace.SpanFromContext(ctx).AddEvent("run")
			return fn(tx)
		})
	})
}

// Scan implements kv.KV. The span ends when the loop does, so it includes the time spent in the
// loop body.
func (s *Store) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		traced(ctx, s, "Scan", r, func(ctx context.Context) (_ any, last error) {
			for item, err := range s.store.Scan(ctx, r, opts...) {
				if last = err; !yield(item, err) {
					break
				}
			}
			return nil, last
		})
	}
}

// Watch implements kv.KV.
func (s *Store) Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	return s.store.Watch(ctx, r, opts...)
}

// Count implements kv.KV.
func (s *Store) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return traced(ctx, s, "Count", r, func(ctx context.Context) (int64, error) { return s.store.Count(ctx, r, opts...) })
}

// Revision implements kv.KV.
func (s *Store) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return traced(ctx, s, "Revision", kv.Range{}, func(ctx context.Context) (kv.Revision, error) { return s.store.Revision(ctx, opts...) })
}

// Grant implements kv.Lessor.
func (s *Store) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	return traced(ctx, s, "Grant", kv.Range{}, func(ctx context.Context) (kv.LeaseID, error) { return s.store.Grant(ctx, ttl, opts...) })
}

// Revoke implements kv.Lessor.
func (s *Store) Revoke(ctx context.Context, id kv.LeaseID) error {
	_, err := traced(ctx, s, "Revoke", kv.Range{}, func(ctx context.Context) (any, error) { return nil, s.store.Revoke(ctx, id) })
	return err
}

// KeepAliveOnce implements kv.Lessor.
func (s *Store) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	return traced(ctx, s, "KeepAliveOnce", kv.Range{}, func(ctx context.Context) (time.Duration, error) { return s.store.KeepAliveOnce(ctx, id) })
}

// KeepAlive implements kv.Lessor.
func (s *Store) KeepAlive(ctx context.Context, id kv.LeaseID) error {
	return s.store.KeepAlive(ctx, id)
}

// TimeToLive implements kv.Lessor.
func (s *Store) TimeToLive(ctx context.Context, id kv.LeaseID, opts ...kv.LeaseOption) (kv.LeaseInfo, error) {
	return traced(ctx, s, "TimeToLive", kv.Range{}, func(ctx context.Context) (kv.LeaseInfo, error) { return s.store.TimeToLive(ctx, id, opts...) })
}

// Leases implements kv.Lessor.
func (s *Store) Leases(ctx context.Context) ([]kv.LeaseInfo, error) {
	return traced(ctx, s, "Leases", kv.Range{}, func(ctx context.Context) ([]kv.LeaseInfo, error) { return s.store.Leases(ctx) })
}
