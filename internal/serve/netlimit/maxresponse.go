package netlimit

import (
	"context"
	"math"
)

// MaxResponseBytes returns the size above which the response to a call is refused. It returns
// math.MaxInt64 if the call has not come through a Listener.
func MaxResponseBytes(call context.Context) int64 {
	if c := connOf(call); c != nil {
		return c.owner.MaxUnread
	}
	return math.MaxInt64
}
