package etcd

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
)

// limitError is one of etcd's errors, together with the limit that caused it. etcd's clients
// recognize errors by their text, so the limit can only be named in the log.
type limitError struct{ etcds, cause error }

func (e *limitError) Error() string              { return e.etcds.Error() }
func (e *limitError) Unwrap() error              { return e.etcds }
func (e *limitError) GRPCStatus() *status.Status { return status.Convert(e.etcds) }

// logLimit logs the limit that a call has exceeded, at most once a second for each method. It
// returns the error for the client.
func (s *server) logLimit(method string, err error) error {
	e, ok := errors.AsType[*limitError](err)
	if !ok {
		return err
	}
	if at, ok := s.limitLogged.Load(method); !ok || time.Since(at.(time.Time)) >= time.Second {
		s.limitLogged.Store(method, time.Now())
		bridge.Of(s.db).Logger().Warn("a request exceeds a limit", "method", method, "error", e.cause)
	}
	return e.etcds
}

func (s *server) checkSize(m proto.Message) error {
	if n := proto.Size(m); n > s.MaxRequestBytes {
		return &limitError{rpctypes.ErrGRPCRequestTooLarge, fmt.Errorf("the request is %d bytes long; the limit (--max-request-bytes) is %d bytes", n, s.MaxRequestBytes)}
	}
	return nil
}

// watchCounts limits the watches of each connection.
type watchCounts struct {
	limit int

	mu sync.Mutex
	of map[any]int // see connectionOf
}

// connectionOf returns a value that identifies the connection of a stream. gRPC passes on the
// connection's address, which for TCP and Unix sockets is a pointer of its own. Any other stream
// counts as a connection.
func connectionOf(ctx context.Context) any {
	if p, ok := peer.FromContext(ctx); ok && reflect.ValueOf(p.Addr).Kind() == reflect.Pointer {
		return p.Addr
	}
	return new(byte)
}

func (c *watchCounts) add(conn any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[conn] >= c.limit {
		return fmt.Errorf("%w: this connection already has %d watches, which is the limit", replkv.ErrOverloaded, c.limit)
	}
	c.of[conn]++
	return nil
}

func (c *watchCounts) remove(conn any, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.of[conn] -= n
	if c.of[conn] == 0 {
		delete(c.of, conn)
	}
}
