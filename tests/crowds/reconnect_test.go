package crowds

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/replkvtest"
)

// slowUser is the context key of a user whose token never comes.
type slowUser struct{}

func awaitToken(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if ctx.Value(slowUser{}) != nil {
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	return next(ctx, method, req, res, conn, opts...)
}

// clientOfUsers returns a connected client that waits for its users' tokens. Its first connection
// leads to the host first, and all others to further.
func clientOfUsers(f *front, first, further string) *client.Client {
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		if f.dials.Add(1) == 1 {
			return f.net.Dialer(caller)(ctx, first+":1")
		}
		return f.net.Dialer(caller)(ctx, further+":1")
	}
	c, err := client.Dial(client.Config{
		Endpoints:   []string{"passthrough:///store"},
		Insecure:    true,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithChainUnaryInterceptor(awaitToken)},
	})
	must(f.t, err)
	f.t.Cleanup(func() { c.Close() })
	crowd(f.t, 1, get(c))
	return c
}

// silentClient returns a client whose connection has just become silent. New connections work, but
// the server refuses anonymous calls.
func silentClient(t *testing.T, trip time.Duration) *client.Client {
	f := newFront(t, trip)
	db := replkvtest.Open(t)
	must(t, errOf(db.Set(t.Context(), "k", nil)))
	f.serve("first", db, usersOnly)
	f.serve("second", db, usersOnly)
	c := clientOfUsers(f, "first", "second")
	f.net.Cut("first", caller)
	t.Cleanup(f.net.Heal)
	return c
}

func getWithin(ctx context.Context, c *client.Client, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "request", "id"), timeout)
	defer cancel()
	return get(c)(ctx)
}

// The call that begins a search may end at any step of it.
func TestEveryDeadlineLeavesASilentLink(t *testing.T) {
	for timeout := 700 * time.Millisecond; timeout < 3*time.Second; timeout += 300 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			store := silentClient(t, 300*time.Millisecond)
			_ = getWithin(t.Context(), store, timeout) // it only has to begin the search
			time.Sleep(3 * time.Second)
			if err := getWithin(t.Context(), store, timeout); err != nil {
				t.Errorf("with a timeout of %v, the second call has failed too: %v", timeout, err)
			}
		})
	}
}

func TestSlowUserHoldsUpNoReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := silentClient(t, 2*time.Millisecond)
		go get(store)(context.WithValue(t.Context(), slowUser{}, true))
		time.Sleep(100 * time.Millisecond)
		if took := crowd(t, 1, get(store)); took > 3*time.Second {
			t.Errorf("beside a user whose token is slow, a call has taken %v", took)
		}
	})
}

// That user's probes fail on every link, so they do not show that a new one is better.
func TestSlowUserReplacesNoWorkingLink(t *testing.T) {
	for _, trip := range []time.Duration{300 * time.Millisecond, 2 * time.Millisecond} { // a near newcomer refuses before the member does
		synctest.Test(t, func(t *testing.T) {
			f := behindProxy(t, trip, usersOnly)
			f.net.Delay(caller, "member", max(trip/2, 20*time.Millisecond))
			store := clientOfUsers(f, "member", "newcomer")
			_ = getWithin(context.WithValue(t.Context(), slowUser{}, true), store, time.Second)
			time.Sleep(3 * time.Second)
			if err := getWithin(t.Context(), store, time.Second); err != nil {
				t.Errorf("with %v to the newcomer and back, the client has left the member that works: %v", trip, err)
			}
		})
	}
}
