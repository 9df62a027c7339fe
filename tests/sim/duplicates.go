package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

// duplicates sends some requests between members twice, the second time possibly much later, and
// ignores the second response. TCP itself does not duplicate requests. But if a request is merely
// delayed, and its sender retries on a new connection, the receiver sees it twice.
type duplicates struct {
	r       *run
	ctx     context.Context // canceled by close, which ends pending duplicates
	cancel  context.CancelFunc
	waiting sync.WaitGroup

	mu      sync.Mutex // protects the fields below
	rng     *rand.Rand
	percent int           // percentage of requests that are duplicated
	most    time.Duration // the longest delay
	states  bool          // whether to duplicate every other snapshot regardless of percent, because snapshots are rare
}

// latest is the longest delay before a request is sent again.
const latest = 20 * time.Second

func newDuplicates(r *run) *duplicates {
	d := &duplicates{r: r, rng: r.cfg.random(streamDuplicates)}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

// repeatable lists the requests that may arrive twice: raft's requests, reads, and batches, which
// sessions deduplicate. Membership changes must not be duplicated, because they might be applied
// twice.
var repeatable = []string{"/AppendEntries", "/AppendEntriesPipeline", "/RequestVote", "/RequestPreVote", "/InstallSnapshot", "/ReadIndex", "/Confirm", "/Forward"}

// options returns the dial options for a member's connections to other members.
func (d *duplicates) options() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(d.unary), grpc.WithChainStreamInterceptor(d.stream)}
}

// set sets the percentage of requests that are duplicated, and their maximum delay.
func (d *duplicates) set(percent int, most time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.percent, d.most = percent, most
}

// repeatStates sets whether snapshots are duplicated even if no other requests are.
func (d *duplicates) repeatStates(yes bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.states = yes
}

// close ends pending duplicates.
func (d *duplicates) close() {
	d.set(0, 0)
	d.repeatStates(false)
	d.cancel()
	d.waiting.Wait()
}

// chosen reports whether to duplicate a request, and returns the delay.
func (d *duplicates) chosen(method string) (time.Duration, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.states && strings.HasSuffix(method, "/InstallSnapshot") && d.rng.IntN(2) == 0 {
		return time.Duration(d.rng.Int64N(int64(latest))), true
	}
	if d.percent == 0 || d.rng.IntN(100) >= d.percent {
		return 0, false
	}
	for _, suffix := range repeatable {
		if strings.HasSuffix(method, suffix) {
			return time.Duration(d.rng.Int64N(int64(d.most))), true
		}
	}
	return 0, false
}

// later waits, and then resends a request with its original metadata, which identifies the sender.
func (d *duplicates) later(ctx context.Context, after time.Duration, method string, send func(context.Context) error) {
	md, _ := metadata.FromOutgoingContext(ctx)
	md = md.Copy()
	d.waiting.Go(func() {
		pause(d.ctx, after)
		if d.ctx.Err() != nil {
			return
		}
		ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(d.ctx, md), 5*time.Second)
		defer cancel()
		if send(ctx) == nil {
			d.r.count(countAgain)
			if strings.HasSuffix(method, "/InstallSnapshot") {
				d.r.count(countSnapshotAgain)
			}
		}
	})
}

func (d *duplicates) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	after, ok := d.chosen(method)
	if !ok {
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	again := proto.Clone(req.(proto.Message))
	dropped := reply.(proto.Message).ProtoReflect().New().Interface()
	repeat := func() {
		d.later(ctx, after, method, func(ctx context.Context) error { return invoke(ctx, method, again, dropped, cc) })
	}
	if !strings.HasSuffix(method, "/Forward") {
		repeat()
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	// A refusal promises that the batch has no effect. That holds on a real network, where a copy
	// exists only if its sender knows of it.
	err := invoke(ctx, method, req, reply, cc, opts...)
	if err == nil || kv.OutcomeOf(wire.FromStatus(err)) != kv.OutcomeNotDone {
		repeat()
	}
	return err
}

func (d *duplicates) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, cc, method, opts...)
	if err != nil {
		return nil, err
	}
	return &repeatedStream{ClientStream: s, d: d, ctx: ctx, method: method, answers: desc.ServerStreams, open: func(ctx context.Context) (grpc.ClientStream, error) {
		return open(ctx, desc, cc, method)
	}}, nil
}

// repeatedStream duplicates messages on a stream. If each message has its own response, it
// duplicates individual messages. Otherwise, it duplicates the whole stream once it is complete.
type repeatedStream struct {
	grpc.ClientStream
	d       *duplicates
	ctx     context.Context // contains the sender's identity
	method  string
	answers bool
	open    func(context.Context) (grpc.ClientStream, error)
	sent    []proto.Message // for a stream that is duplicated as a whole
}

func (s *repeatedStream) SendMsg(m any) error {
	msg := proto.Clone(m.(proto.Message)) // clone it first, because the sender may modify the message after sending it
	err := s.ClientStream.SendMsg(m)
	switch {
	case err != nil:
	case s.answers:
		s.repeat([]proto.Message{msg})
	default:
		s.sent = append(s.sent, msg)
	}
	return err
}

func (s *repeatedStream) CloseSend() error {
	if !s.answers {
		s.repeat(s.sent)
	}
	return s.ClientStream.CloseSend()
}

func (s *repeatedStream) repeat(msgs []proto.Message) {
	after, ok := s.d.chosen(s.method)
	if !ok {
		return
	}
	s.d.later(s.ctx, after, s.method, func(ctx context.Context) error {
		again, err := s.open(ctx)
		if err != nil {
			return err
		}
		for _, m := range msgs {
			if err := again.SendMsg(m); err != nil {
				return err
			}
		}
		if err := again.CloseSend(); err != nil {
			return err
		}
		return again.RecvMsg(&emptypb.Empty{}) // the type does not matter, because the response is ignored
	})
}

// duplicate makes members send some requests twice for a while.
func (n *nemesis) duplicate() string {
	percent := 10 + n.rng.IntN(90)
	most := pick[time.Duration](n.rng, 50*time.Millisecond, time.Second, latest)
	n.duplicates.set(percent, most)
	n.later(maxCut, "requests are no longer duplicated", func() { n.duplicates.set(0, 0) })
	return fmt.Sprintf("%d%% of requests, up to %v later", percent, most)
}
