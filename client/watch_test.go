package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// breaking returns a server option that breaks every stream at the message with the given number. 0
// means never.
func breaking(at *atomic.Int64) grpc.ServerOption {
	return grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		return h(srv, &breakingStream{ServerStream: s, left: at.Load()})
	})
}

type breakingStream struct {
	grpc.ServerStream
	left int64
}

func (s *breakingStream) SendMsg(m any) error {
	if s.left--; s.left == 0 {
		return status.Error(codes.Unavailable, "the stream breaks")
	}
	return s.ServerStream.SendMsg(m)
}

// members returns a client for two servers, and the store behind both of them. The number sets
// where the servers' streams break; see breaking.
func members(t *testing.T, cfg Config) (*Client, *kvtest.Fake, *atomic.Int64) {
	t.Helper()
	w, f, after := newWorld(), kvtest.NewFake(), &atomic.Int64{}
	w.serve(t, "a", f, breaking(after))
	w.serve(t, "b", f, breaking(after))
	return w.client(t, cfg, "a", "b"), f, after
}

// TestWatchFailover checks that a watch continues at another endpoint wherever its stream breaks,
// even in the middle of a change that spans several messages. No change may be lost, repeated or
// truncated.
func TestWatchFailover(t *testing.T) {
	sweep.Heavy(t)
	for _, test := range []struct {
		at    int64       // number of the lost message; the first message contains no change
		after kv.Revision // chosen so that each stream delivers a complete change before it breaks; the deletion takes three messages
	}{{3, 5}, {4, 5}, {5, 1}, {6, 1}, {7, 1}} {
		t.Run(fmt.Sprintf("each stream breaks at message %d", test.at), func(t *testing.T) {
			c, f, breaks := members(t, Config{})
			fill(t, f, 3) // with 1 MiB values
			if _, err := f.DeleteRange(t.Context(), kv.All()); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				if _, err := f.Set(t.Context(), "k", []byte("v")); err != nil {
					t.Fatal(err)
				}
			}
			breaks.Store(test.at)
			next := test.after + 1
			for c, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(test.after), kv.WithPrevious()) {
				if err != nil {
					t.Fatal(err)
				}
				if c.Revision != next || c.Revision == 5 && (len(c.Events) != 3 || len(c.Events[2].Prev.Value) != 1<<20) {
					t.Fatalf("got revision %d with %d events, want %d", c.Revision, len(c.Events), next)
				}
				if next++; next == 9 {
					break
				}
			}
			if f.Calls("Watch") < 2 {
				t.Error("no stream broke: the test proves nothing")
			}
		})
	}
}

// TestWatchGivesUpWithoutProgress checks that the client stops opening new streams if they always
// break before delivering anything.
func TestWatchGivesUpWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f := newWorld(), kvtest.NewFake()
		after := &atomic.Int64{}
		after.Store(2)
		stop := w.serve(t, "a", f, breaking(after))
		c := w.client(t, Config{RequestTimeout: time.Second}, "a")
		if _, err := f.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		var last error
		for _, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
			last = err
		}
		if status.Code(errors.Unwrap(last)) != codes.Unavailable || kv.OutcomeOf(last) != kv.OutcomeNotDone {
			t.Errorf("got %v", last)
		}
		c.Close()
		stop()
	})
}

// heard returns a client option that closes ch when a stream receives its first message.
func heard(ch chan struct{}) grpc.DialOption {
	var once sync.Once
	return grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, s grpc.Streamer,
		opts ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := s(ctx, d, cc, method, opts...)
		return &hearingStream{stream, func() { once.Do(func() { close(ch) }) }}, err
	})
}

type hearingStream struct {
	grpc.ClientStream
	heard func()
}

func (s *hearingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		s.heard()
	}
	return err
}

// TestWatchKeepsStartRevision tests a watch that was given no start revision, and whose stream
// breaks before the first event. The watch must continue from where it started, not from the newest
// revision.
func TestWatchKeepsStartRevision(t *testing.T) {
	w, f := newWorld(), kvtest.NewFake()
	stopA := w.serve(t, "a", f)
	if _, err := f.Set(t.Context(), "k", []byte("before")); err != nil {
		t.Fatal(err)
	}
	began := make(chan struct{})
	c := w.client(t, Config{DialOptions: []grpc.DialOption{heard(began)}}, "a", "b")
	go func() {
		<-began
		stopA()
		if _, err := f.Set(context.Background(), "k", []byte("meanwhile")); err != nil {
			t.Error(err)
		}
		w.serve(t, "b", f)
	}()
	for c, err := range c.Watch(t.Context(), kv.All()) {
		if err != nil || string(c.Events[0].Item.Value) != "meanwhile" {
			t.Errorf("got %+v, %v", c, err)
		}
		break
	}
}

// TestWatchSilentServer checks that the client abandons a server that sends nothing at all, but not
// one that merely has no new events.
func TestWatchSilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := newWorld(), kvtest.NewFake(), kvtest.NewFake()
		stopA, stopB := w.serve(t, "a", a), w.serve(t, "b", b)
		c := w.client(t, Config{WatchTimeout: 2 * time.Second}, "a", "b")
		for _, f := range []*kvtest.Fake{a, b} {
			if _, err := f.Set(t.Context(), "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
		}
		hang := make(chan struct{})
		a.Between = func(ctx context.Context, n int) error {
			select {
			case <-hang:
				<-ctx.Done()
				return ctx.Err()
			default:
				return nil
			}
		}
		went := make(chan time.Time, 1)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			var last error
			for c, err := range c.Watch(ctx, kv.All(), kv.AfterRevision(2)) {
				if last = err; err == nil {
					if c.Revision != 3 {
						t.Errorf("got %+v", c)
					}
					went <- time.Now()
				}
			}
			done <- last
		}()
		time.Sleep(time.Minute)
		if a.Calls("Watch") != 1 || b.Calls("Watch") != 0 {
			t.Errorf("a got %d streams and b got %d, want 1 and 0", a.Calls("Watch"), b.Calls("Watch"))
		}
		close(hang)
		began := time.Now()
		if _, err := b.Set(t.Context(), "k", []byte("w")); err != nil {
			t.Fatal(err)
		}
		if d := (<-went).Sub(began); d > 3*time.Second {
			t.Errorf("the other endpoint took over after %v", d)
		}
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		c.Close()
		stopA()
		stopB()
	})
}

// TestWatchNoEndpoint checks that if no endpoint takes over, the watch ends after RequestTimeout,
// and not before.
func TestWatchNoEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f := newWorld(), kvtest.NewFake()
		stop := w.serve(t, "a", f)
		c := w.client(t, Config{RequestTimeout: 3 * time.Second}, "a", "b")
		if _, err := f.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		var began time.Time
		var last error
		for c, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
			if last = err; err == nil && c.Revision == 2 {
				began = time.Now()
				stop()
			}
		}
		if e, ok := errors.AsType[*kv.Error](last); !ok || !errors.Is(last, kv.ErrNoLeader) || e.Op != "Watch" || e.Outcome != kv.OutcomeNotDone {
			t.Errorf("got %v", last)
		}
		if d := time.Since(began); d < 2*time.Second || d > 10*time.Second {
			t.Errorf("after %v", d)
		}
		c.Close()
	})
}

// TestWatchNoResponse checks that a watch also ends with kv.ErrNoLeader if the servers never
// respond.
func TestWatchNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := one(t, Config{})
		f.Before = func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }
		for _, err := range c.Watch(t.Context(), kv.All()) {
			if !errors.Is(err, kv.ErrNoLeader) {
				t.Error(err)
			}
		}
		c.Close()
	})
}

// TestWatchPermanentError checks that the loop ends on an error that any other endpoint would also
// return.
func TestWatchPermanentError(t *testing.T) {
	c, f, breaks := members(t, Config{})
	for range 9 {
		if _, err := f.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	breaks.Store(4) // the loop body compacts the history before that
	var last error
	n := 0
	for _, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
		if last = err; err == nil {
			if n++; n == 2 {
				if err := f.Compact(t.Context(), 8); err != nil {
					t.Error(err)
				}
			}
		}
	}
	if gone, ok := errors.AsType[*kv.CompactedError](last); !ok || gone.Compacted != 8 || gone.Revision != 4 || n != 2 {
		t.Errorf("after %d changes: %v", n, last)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	breaks.Store(0)
	for _, err := range c.Watch(ctx, kv.All(), kv.AfterRevision(8)) {
		last = err
		cancel()
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("got %v", last)
	}
	for _, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(8)) {
		last = err
		c.Close()
	}
	if !errors.Is(last, kv.ErrClosed) {
		t.Errorf("after Close: %v", last)
	}
}

// TestWatchBreakEndsStream checks that breaking out of the loop also ends the watch on the server.
func TestWatchBreakEndsStream(t *testing.T) {
	c, f := one(t, Config{})
	waiting, left := make(chan struct{}), make(chan struct{})
	f.Between = func(ctx context.Context, n int) error {
		if n == 1 {
			close(waiting)
			<-ctx.Done()
			close(left)
		}
		return nil
	}
	for range 2 {
		if _, err := f.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	for range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
		<-waiting // otherwise the watch may end before Between is called again
		break
	}
	<-left
}

// TestWatchSnapshotAfterMemberStops checks that WatchSnapshot continues at another member if the first
// one stops or is removed while it sends the items.
func TestWatchSnapshotAfterMemberStops(t *testing.T) {
	sweep.Heavy(t)
	for _, why := range []error{kv.ErrClosed, kv.ErrRemoved} {
		c, a, b, _ := two(t)
		fill(t, a, 4)
		fill(t, b, 4)
		var stopped atomic.Bool
		a.Between = func(_ context.Context, n int) error {
			if n < 3 {
				return nil
			}
			stopped.Store(true)
			return why
		}
		a.Before = func(context.Context, string) error {
			if stopped.Load() {
				return why
			}
			return nil
		}
		for ch, err := range kv.WatchSnapshot(t.Context(), c, kv.All()) {
			if err != nil {
				t.Errorf("%v: %v", why, err)
			} else if !ch.Progress {
				continue
			}
			break
		}
		if !stopped.Load() {
			t.Error("the first member has not stopped: the test proves nothing")
		}
	}
}

// TestWatchSnapshotConverges checks that WatchSnapshot arrives at the correct state even though
// history is compacted repeatedly and streams break.
func TestWatchSnapshotConverges(t *testing.T) {
	sweep.Heavy(t)
	c, f, breaks := members(t, Config{})
	breaks.Store(5)
	state := map[string]string{}
	want, wantAt := map[string]string{}, map[kv.Revision]string{}
	set := func(i int) {
		defer func() {
			rev, err := f.Revision(t.Context())
			if err != nil {
				t.Error(err)
			}
			wantAt[rev] = fmt.Sprint(want)
		}()
		key, value := fmt.Sprintf("k%d", i%17), fmt.Sprint(i)
		if i%5 == 0 {
			if _, err := f.Delete(t.Context(), key); err != nil {
				t.Error(err)
			}
			delete(want, key)
			return
		}
		if _, err := f.Set(t.Context(), key, []byte(value)); err != nil {
			t.Error(err)
		}
		want[key] = value
	}
	for i := range 40 {
		set(i)
	}
	listed, n := 0, 40
	for ch, err := range kv.WatchSnapshot(t.Context(), c, kv.All()) {
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range ch.Events {
			if e.Kind == kv.EventDelete {
				delete(state, e.Item.Key)
			} else {
				state[e.Item.Key] = string(e.Item.Value)
			}
		}
		if ch.Progress {
			if listed++; fmt.Sprint(state) != wantAt[ch.Revision] {
				t.Fatalf("listed at %d: %v, want %v", ch.Revision, state, wantAt[ch.Revision])
			}
		}
		if n < 400 {
			for range 7 {
				set(n)
				n++
			}
			rev, err := f.Revision(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if n%3 == 0 {
				if err := f.Compact(t.Context(), rev); err != nil {
					t.Error(err)
				}
			}
		} else if fmt.Sprint(state) == fmt.Sprint(want) {
			break
		}
	}
	if listed < 3 {
		t.Errorf("listed %d times: the test proves nothing", listed)
	}
}

// TestWatchFailoverDuringLoopBody checks that a watch continues at another endpoint if its server
// stops while the loop body is busy.
func TestWatchFailoverDuringLoopBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f := newWorld(), kvtest.NewFake()
		stop := w.serve(t, "a", f)
		w.serve(t, "b", f)
		c := w.client(t, Config{RequestTimeout: time.Second}, "a", "b")
		set := func() {
			if _, err := f.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
		}
		set()
		n := 0
		for _, err := range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
			if err != nil {
				t.Fatal(err)
			}
			if n++; n == 2 {
				break
			}
			stop()
			<-time.After(time.Minute)
			set()
		}
	})
}

// TestWatchCanceledBetweenAttempts checks the error of a watch that is canceled during the pause
// between two attempts.
func TestWatchCanceledBetweenAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f := newWorld(), kvtest.NewFake()
		f.Before = failWith(kv.ErrNoLeader)
		w.serve(t, "a", f)
		c := w.client(t, Config{}, "a")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(3*time.Second, cancel)
		for _, err := range c.Watch(ctx, kv.All()) {
			if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	})
}

// TestPanicInWatch checks that a panic in the loop body ends the stream.
func TestPanicInWatch(t *testing.T) {
	w, f, ended := newWorld(), kvtest.NewFake(), make(chan struct{})
	w.serve(t, "a", f, grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		defer close(ended)
		return h(srv, s)
	}))
	if _, err := f.Set(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}
	c := w.client(t, Config{}, "a")
	func() {
		defer func() { recover() }()
		for range c.Watch(t.Context(), kv.All(), kv.AfterRevision(1)) {
			panic("in the loop")
		}
	}()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Error("the stream is still open")
	}
}
