package troubles

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestTimeoutNamesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 3)
		var questions atomic.Int64
		var refusal fault
		s := &site{member: members.DB}
		c := s.client(t, 1, grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if r, ok := req.(*replkvv1.RevisionRequest); ok && r.GetRead().GetLocal() {
				questions.Add(1)
				if err := refusal.get(); err != nil {
					return err
				}
			}
			defer time.Sleep(time.Millisecond) // the member's own error comes too late
			return invoke(ctx, method, req, res, conn, opts...)
		}))
		// timeOut lets 8 callers write for 4 s, and returns how many timeouts have named no cause.
		timeOut := func() int64 {
			const timeout = 200 * time.Millisecond
			var bare atomic.Int64
			var callers sync.WaitGroup
			for range 8 {
				callers.Go(func() {
					for range 20 {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						began := time.Now()
						_, err := c.Set(ctx, "k", nil)
						cancel()
						if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || time.Since(began) != timeout {
							t.Errorf("got %v after %v, want a timeout after %v", err, time.Since(began), timeout)
						}
						if !errors.Is(err, kv.ErrNoLeader) {
							bare.Add(1)
						}
					}
				})
			}
			callers.Wait()
			return bare.Load()
		}
		check(t, second(c.Set(t.Context(), "k", nil)))
		members.Partition([]int{0}, []int{1, 2})
		time.Sleep(10 * time.Second)
		if bare := timeOut(); bare > 0 || questions.Load() > 4 {
			t.Errorf("%d timeouts name no cause, after %d questions; want none, after at most 4", bare, questions.Load())
		}
		questions.Store(0)
		refusal.set(status.Error(codes.PermissionDenied, "only writes"))
		timeOut()
		if n := questions.Load(); n != 1 {
			t.Errorf("%d questions were refused, want 1", n)
		}
		members.Heal()
	})
}
