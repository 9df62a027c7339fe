package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

// watchTap observes the messages of one watch of a client, and can interfere with its streams.
type watchTap struct {
	breakAfter int  // if not 0, each stream breaks after this many messages
	oneByOne   bool // clears with_earlier in the request

	streams  int
	events   int
	messages int
	combined int // messages with several revisions
	largest  int // bytes of such a message
}

func (tap *watchTap) client(t *testing.T, c *Cluster) *client.Client {
	t.Helper()
	cfg := c.ClientConfig(0)
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainStreamInterceptor(tap.intercept))
	cl, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

func (tap *watchTap) intercept(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	tap.streams++
	s, err := next(ctx, desc, conn, method, opts...)
	return &tappedWatch{ClientStream: s, tap: tap}, err
}

type tappedWatch struct {
	grpc.ClientStream
	tap      *watchTap
	received int
}

func (s *tappedWatch) SendMsg(m any) error {
	if s.tap.oneByOne {
		m.(*replkvv1.WatchRequest).WithEarlier = false
	}
	return s.ClientStream.SendMsg(m)
}

func (s *tappedWatch) RecvMsg(m any) error {
	if s.tap.breakAfter > 0 && s.received == s.tap.breakAfter {
		return status.Error(codes.Unavailable, "the stream is broken")
	}
	err := s.ClientStream.RecvMsg(m)
	s.received++
	s.tap.messages++
	s.tap.events += len(m.(*replkvv1.WatchResponse).GetEvents())
	if msg := m.(*replkvv1.WatchResponse); len(msg.GetEvents()) > 0 && msg.GetEvents()[0].GetRevision() != 0 {
		s.tap.combined++
		s.tap.largest = max(s.tap.largest, proto.Size(msg))
	}
	return err
}

// mixedHistory writes puts, deletions, transactions, long keys and large values below "k". It returns
// the last of those revisions, which a write to another key follows.
func mixedHistory(t *testing.T, db *replkv.DB) replkv.Revision {
	t.Helper()
	ctx := t.Context()
	for i := range 400 {
		key := fmt.Sprint("k", i%7)
		value := fmt.Append(nil, i)
		switch {
		case i%100 == 50:
			noErrors(t, errorOf(db.Set(ctx, key, make([]byte, 40<<10))))
		case i%10 == 3:
			noErrors(t, errorOf(db.DeleteRange(ctx, replkv.Between("k2", "k5"))))
		case i%10 == 6:
			noErrors(t, errorOf(db.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp("ka", value), kv.SetOp("other", value), kv.SetOp("kb", nil)}})))
		default:
			noErrors(t, errorOf(db.Set(ctx, key, value)))
		}
	}
	for range 30 { // a previous item repeats the key
		noErrors(t, errorOf(db.Set(ctx, strings.Repeat("k", 1000), nil)))
	}
	last, err := db.Delete(ctx, "ka")
	noErrors(t, err, errorOf(db.Set(ctx, "other", nil)))
	return last.Revision
}

func changesUpTo(t *testing.T, s kv.KV, last replkv.Revision) (out []replkv.Change) {
	t.Helper()
	for c, err := range s.Watch(t.Context(), replkv.Prefix("k"), replkv.AfterRevision(1), replkv.WithPrevious()) {
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, c)
		if c.Revision >= last {
			break
		}
	}
	return out
}

// A client yields the same changes as an embedded watch, however they are divided into messages.
func TestWatchRevisionsShareMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1)
		last := mixedHistory(t, c.DB(0))
		want := changesUpTo(t, c.DB(0), last)
		watch := func(tap watchTap) watchTap {
			t.Helper()
			if got := changesUpTo(t, tap.client(t, c), last); !reflect.DeepEqual(got, want) {
				t.Errorf("%+v: the client's %d changes differ from the member's %d", tap, len(got), len(want))
			}
			return tap
		}
		began := time.Now()
		shared := watch(watchTap{})
		if shared.messages > len(want)/5 || shared.largest > 32<<10 {
			t.Errorf("%d changes: %+v", len(want), shared)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the watch has waited for %v", took)
		}
		if tap := watch(watchTap{breakAfter: 4}); tap.streams < 3 || tap.combined == 0 {
			t.Errorf("with streams that break: %+v", tap)
		}
		single := watch(watchTap{oneByOne: true})
		if single.combined > 0 {
			t.Errorf("a client that has not asked for it has got several revisions in a message: %+v", single)
		}
		if shared.events != single.events {
			t.Errorf("an interceptor has seen %d of %d events", shared.events, single.events)
		}
	})
}

// The loop body takes longer than WatchTimeout for each change, and cancels the watch within a message.
func TestSlowLoopOverSharedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1)
		mixedHistory(t, c.DB(0))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var tap watchTap
		var got []replkv.Revision
		var ended error
		for change, err := range tap.client(t, c).Watch(ctx, replkv.All(), replkv.AfterRevision(1)) {
			ended = err
			if err != nil {
				break
			}
			got = append(got, change.Revision)
			time.Sleep(time.Minute)
			if len(got) == 3 {
				cancel()
			}
		}
		if !reflect.DeepEqual(got, []replkv.Revision{2, 3, 4}) || !errors.Is(ended, context.Canceled) || tap.streams != 1 || tap.combined != 1 {
			t.Errorf("got the revisions %v and the error %v from %+v", got, ended, tap)
		}
	})
}
