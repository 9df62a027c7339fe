package client

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestBulkLoadNeedsNoSecondSession(t *testing.T) {
	c, f := one(t, Config{})
	f.Before = func(_ context.Context, method string) error {
		if method == "OpenSession" && f.Sessions.Opened() > 0 {
			return &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrOverloaded}
		}
		return nil
	}
	if _, err := c.Set(t.Context(), "first", nil); err != nil {
		t.Fatal(err)
	}
	var load kv.Txn
	for i := range 100 {
		op := kv.SetOp(fmt.Sprint(i), nil)
		op.TTL = time.Hour
		load.Then = append(load.Then, op)
	}
	if _, err := c.Txn(t.Context(), load); err != nil {
		t.Fatalf("a bulk load while all sessions are in use: %v, want nil", err)
	}
	if n := f.Calls("Txn"); n != 1 {
		t.Errorf("the load ran %d times, want once", n)
	}
}
