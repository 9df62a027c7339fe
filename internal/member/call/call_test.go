package call

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

// TestRefusedNearDeadline checks the error of a call that is refused just before its deadline by a
// member whose clock is slightly ahead.
func TestRefusedNearDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := WithCtx(ctx, kv.ErrNoLeader); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, kv.ErrNoLeader) {
			t.Error(err)
		}
	})
}
