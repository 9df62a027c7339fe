package etcd

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
)

const (
	noWatch   = -1       // the watch ID in responses that do not belong to a single watch
	maxShared = 16 << 10 // see sendShared
	// maxRounds limits how often events may overtake a progress request. It is then dropped, as etcd
	// drops one while a watch is behind.
	maxRounds = 100
)

type watchServer struct {
	*server
	pb.UnsafeWatchServer
	encodes bool // responses are encoded by gRPC, rather than passed to the client as Go values
	counts  *watchCounts
}

func (s *watchServer) Watch(stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	w := &watchStream{watchServer: s, ctx: ctx, conn: connectionOf(ctx), loop: s.db.NewWatchLoop(), watches: map[int64]*watch{}}
	w.send = func(r *pb.WatchResponse) error {
		if ctx.Err() != nil { // Watch may have returned already
			return context.Cause(ctx)
		}
		return stream.Send(r)
	}
	defer func() {
		cancel(nil)
		w.mu.Lock() // handle may be sending
		defer w.mu.Unlock()
		w.counts.remove(w.conn, len(w.watches))
		clear(w.watches)
	}()
	go func() { // ends when Watch returns, because Recv then fails
		for {
			r, err := stream.Recv()
			if errors.Is(err, io.EOF) { // like etcd, keep sending, because the JSON gateway relies on it
				return
			}
			if err == nil {
				err = w.handle(r)
			}
			if err != nil {
				cancel(err)
				return
			}
		}
	}()
	cancel(w.loop.Run(ctx))
	err := grpcError(stream.Context(), context.Cause(ctx))
	if status.Code(err) == codes.Canceled {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

// watchStream contains the watches of one stream.
type watchStream struct {
	*watchServer
	ctx  context.Context
	conn any // see connectionOf
	loop *replkv.WatchLoop
	// permitted is set once the caller has been allowed to watch something. Only handle uses it.
	permitted bool

	mu      sync.Mutex // guards the fields below, and keeps the responses in order
	send    func(*pb.WatchResponse) error
	watches map[int64]*watch
	nextID  int64
	asked   replkv.Revision // the revision at which the client last requested progress; 0 if that request has been answered
	rounds  int             // how often asked has been raised since then
	sent    replkv.Revision // the newest revision that the client has been told of
	behind  int             // number of watches that have not delivered everything up to asked
	// shared is the newest change that sendShared has sent.
	shared struct {
		events  []replkv.Event
		encoded []byte // a WatchResponse without its WatchId
	}
}

type watch struct {
	*watchStream
	id                                            int64
	keys                                          replkv.Range
	previous, progress, fragment, noPut, noDelete bool
	from                                          int64 // the first revision to deliver
	oldest                                        int64 // the compacted revision when a watch on past revisions began; see server.compacted

	permit    *permit
	changes   replkv.LoopedWatch
	delivered replkv.Revision // everything up to this revision has been sent
	notified  time.Time       // when a response was last sent
}

func (w *watchStream) handle(r *pb.WatchRequest) error {
	if r.GetCreateRequest() == nil && !w.permitted { // a request for progress returns the revision
		if err := w.may(w.ctx, replkv.AccessRead, "Watch"); err != nil {
			return err
		}
		w.permitted = true
	}
	switch r := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		return w.create(r.CreateRequest)
	case *pb.WatchRequest_CancelRequest:
		rev, err := w.revision(w.ctx)
		if err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if one := w.watches[r.CancelRequest.WatchId]; one != nil {
			one.remove()
			return errors.Join(w.send(&pb.WatchResponse{Header: w.header(rev), WatchId: one.id, Canceled: true}), w.answerProgress())
		}
	case *pb.WatchRequest_ProgressRequest:
		rev, err := w.revision(w.ctx)
		if err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rounds = 0
		w.ask(rev)
		return w.answerProgress()
	}
	return nil
}

// ask makes all watches report when they have reached rev.
func (w *watchStream) ask(rev replkv.Revision) {
	w.asked, w.behind = rev, 0
	for _, one := range w.watches {
		one.holdAnswer()
	}
}

// holdAnswer holds back the response to a progress request until this watch has caught up.
func (one *watch) holdAnswer() {
	if one.delivered < one.asked {
		one.behind++
		one.changes.RequestProgress()
	}
}

// advance records that everything up to rev has been delivered.
func (one *watch) advance(rev replkv.Revision) {
	was := one.delivered < one.asked
	one.delivered = max(one.delivered, rev)
	switch {
	case one.delivered < one.asked:
		one.changes.RequestProgress()
	case was:
		one.behind--
	}
}

// answerProgress responds to a progress request once all watches have reached its revision. The client resumes all of
// them after the revision of the answer, so that must not be lower than an event that it has received meanwhile.
func (w *watchStream) answerProgress() error {
	if w.asked != 0 && w.behind == 0 && w.sent > w.asked {
		if w.rounds++; w.rounds > maxRounds {
			w.asked = 0
			return nil
		}
		w.ask(w.sent)
	}
	if w.asked == 0 || w.behind > 0 {
		return nil
	}
	w.sent, w.asked = w.asked, 0
	return w.send(&pb.WatchResponse{Header: w.header(w.sent), WatchId: noWatch})
}

func (one *watch) remove() {
	delete(one.watches, one.id)
	one.counts.remove(one.conn, 1)
	one.changes.Stop()
	if one.delivered < one.asked {
		one.behind--
	}
}

// start adds the watch to the stream. It delivers all changes after the given revision.
func (one *watch) start(after replkv.Revision) (err error) {
	opts := []replkv.WatchOption{replkv.AfterRevision(after)}
	if one.previous {
		opts = append(opts, replkv.WithPrevious())
	}
	if one.progress {
		opts = append(opts, replkv.WithProgress(one.ProgressInterval))
	}
	switch {
	case one.noPut && !one.noDelete:
		opts = append(opts, replkv.OnlyDeletes())
	case one.noDelete && !one.noPut:
		opts = append(opts, replkv.OnlyPuts())
	}
	one.delivered, one.notified = after, time.Now()
	if err := context.Cause(one.ctx); err != nil { // Watch may have released the stream's counts already
		return err
	}
	if err := one.counts.add(one.conn); err != nil {
		return err
	}
	if one.changes, err = one.loop.Add(one.ctx, one.keys, one.deliver, opts...); err != nil {
		one.counts.remove(one.conn, 1)
		return err
	}
	one.watches[one.id] = one
	one.holdAnswer()
	return nil
}

func (w *watchStream) create(r *pb.WatchCreateRequest) error {
	rev, err := w.revision(w.ctx)
	if err != nil {
		return err
	}
	if len(r.Key) == 0 {
		r.Key = []byte{0}
	}
	one := &watch{watchStream: w, id: r.WatchId, keys: keyRange(r.Key, r.RangeEnd), from: r.StartRevision,
		previous: r.PrevKv, progress: r.ProgressNotify, fragment: r.Fragment,
		noPut:    slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE)}
	after, applied := rev, rev
	if one.from > 0 && one.from <= int64(rev) {
		after, one.oldest = replkv.Revision(one.from-1), w.compacted()
	}
	rev = max(rev, replkv.Revision(w.told.Load())) // the client may know newer changes, see revision
	if one.from == 0 {
		one.from = int64(rev) + 1
	}
	from, to, open := one.keys.Bounds()
	denied := w.may(w.ctx, replkv.AccessRead, "Watch", one.keys)
	for status.Code(denied) == codes.Unavailable && w.ctx.Err() == nil { // there is no leader
		denied = w.may(w.ctx, replkv.AccessRead, "Watch", one.keys)
	}
	if denied == nil {
		w.permitted = true
		one.permit, err = w.guard.permit(w.ctx, one.keys)
		denied = grpcError(w.ctx, err)
	}
	if w.auditRefusal(w.ctx, "Watch", r, denied); denied == nil && isAll(one.keys) {
		w.auditRead(w.ctx, "Watch", one.keys)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	refusal := ""
	switch {
	case r.StartRevision < 0:
		refusal = rpctypes.ErrCompacted.Error()
	case denied != nil:
		refusal = denied.Error()
	case !open && from >= to:
		refusal = "mvcc: watcher range is empty"
	case r.WatchId != 0 && w.watches[r.WatchId] != nil:
		refusal = "mvcc: duplicate watch ID provided on the WatchStream"
	}
	if refusal == "" {
		if one.id == 0 {
			for w.watches[w.nextID] != nil {
				w.nextID++
			}
			one.id = w.nextID
			w.nextID++
		}
		if err := one.start(after); errors.Is(err, replkv.ErrOverloaded) {
			refusal = err.Error()
			w.logLimit("Watch", grpcError(w.ctx, err))
		} else if err != nil {
			return err
		}
	}
	if refusal != "" {
		return w.send(&pb.WatchResponse{Header: w.header(rev), WatchId: noWatch, Created: true, Canceled: true, CancelReason: refusal})
	}
	w.sent = max(w.sent, applied)
	return w.send(&pb.WatchResponse{Header: w.header(rev), WatchId: one.id, Created: true})
}

// deliver sends a change, or the error that ended the watch.
func (one *watch) deliver(c replkv.Change, err error) error {
	one.mu.Lock()
	defer one.mu.Unlock()
	if one.watches[one.id] != one { // the watch has been canceled
		return nil
	}
	if compacted, ok := errors.AsType[*replkv.CompactedError](err); ok {
		one.remove()
		available := int64(compacted.Compacted) + 1
		if one.from >= available { // the watch starts at a revision that still exists
			return one.start(compacted.Compacted)
		}
		err = one.send(&pb.WatchResponse{Header: one.header(0), WatchId: one.id, Canceled: true, CompactRevision: available})
		return errors.Join(err, one.answerProgress())
	} else if err != nil {
		return err
	}
	if err := one.permit.covers(one.ctx, c); errors.Is(err, auth.ErrPermissionDenied) {
		one.remove()
		err = one.send(&pb.WatchResponse{Header: one.header(0), WatchId: one.id, Canceled: true, CancelReason: rpctypes.ErrGRPCPermissionDenied.Error()})
		return errors.Join(err, one.answerProgress())
	} else if err != nil {
		return err
	}
	one.advance(c.Revision)
	next := int64(c.Revision) // the lowest revision that the watch may not have received yet
	unwanted := one.noPut && one.noDelete
	if c.Progress {
		next++
		unwanted = !one.progress || time.Since(one.notified) < one.ProgressInterval
	}
	if unwanted || next < one.from {
		return one.answerProgress()
	}
	one.notified, one.sent = time.Now(), max(one.sent, c.Revision)
	if one.encodes && len(one.watches) > 1 && !one.fragment && int64(c.Revision) != one.oldest {
		err = one.sendShared(c)
	} else {
		err = one.sendOwn(c)
	}
	return errors.Join(err, one.answerProgress())
}

// sendShared sends a change. If several watches of the stream receive it, it is encoded only once.
// The encoded fields are passed to protobuf as unknown fields, which it copies into each response.
// The stream keeps the encoded change until the next one, so this is only done up to maxShared bytes.
func (one *watch) sendShared(c replkv.Change) (err error) {
	s := &one.shared
	if len(c.Events) == 0 || len(s.events) != len(c.Events) || &s.events[0] != &c.Events[0] {
		resp := &pb.WatchResponse{Header: one.header(c.Revision), Events: events(c.Events)}
		if proto.Size(resp) > maxShared {
			resp.WatchId = one.id
			return one.send(resp)
		}
		s.events = c.Events
		if s.encoded, err = proto.Marshal(resp); err != nil {
			return err
		}
	}
	resp := &pb.WatchResponse{WatchId: one.id}
	resp.ProtoReflect().SetUnknown(s.encoded)
	return one.send(resp)
}

// sendOwn sends a change in a response that is not shared with other watches.
func (one *watch) sendOwn(c replkv.Change) error {
	resp := &pb.WatchResponse{Header: one.header(c.Revision), WatchId: one.id, Events: events(c.Events)}
	if int64(c.Revision) == one.oldest { // etcd would no longer have the previous items
		for _, e := range resp.Events {
			e.PrevKv = nil
		}
	}
	if one.fragment {
		return sendFragments(resp, one.MaxRequestBytes, one.send)
	}
	return one.send(resp)
}

func events(in []replkv.Event) []*mvccpb.Event {
	out := make([]*mvccpb.Event, len(in))
	for i, e := range in {
		out[i] = &mvccpb.Event{Kv: keyValue(e.Item)}
		if e.Kind == replkv.EventDelete {
			out[i].Type = mvccpb.Event_DELETE
		}
		if e.Prev != nil {
			out[i].PrevKv = keyValue(*e.Prev)
		}
	}
	return out
}

// sendFragments splits a response that exceeds limit bytes, but never splits an event.
func sendFragments(resp *pb.WatchResponse, limit int, send func(*pb.WatchResponse) error) error {
	if proto.Size(resp) < limit {
		return send(resp)
	}
	for events := resp.Events; len(events) > 0; {
		n, size := 0, 0
		for n < len(events) && (n == 0 || size+proto.Size(events[n]) < limit) {
			size += proto.Size(events[n])
			n++
		}
		part := &pb.WatchResponse{Header: resp.Header, WatchId: resp.WatchId, Events: events[:n], Fragment: n < len(events)}
		if err := send(part); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}
