package lease

import (
	"errors"
	"testing"

	"github.com/replkv/replkv/kv"
)

// TestCallsAreBounded checks that a call beyond the limit fails immediately, and that calls are
// accepted again once a caller has returned.
func TestCallsAreBounded(t *testing.T) {
	c := NewCalls(t.Context(), nil)
	for range maxCalls {
		if err := c.add(new(call)); err != nil {
			t.Fatal(err)
		}
	}
	first := c.queue[0]
	if _, _, err := c.Do(t.Context(), t.Context(), 1); !errors.Is(err, kv.ErrOverloaded) {
		t.Errorf("a call beyond the limit: %v", err)
	}
	c.leave(first)
	if err := c.add(first); err != nil {
		t.Errorf("a call after another one has returned: %v", err)
	}
	if calls, _ := c.take(); len(calls) != MaxIDs {
		t.Errorf("a request with %d leases", len(calls))
	}
}
