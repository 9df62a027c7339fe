package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/kv"
)

// An application's rule for exports may allow the list of leases, but no lookup of one.
func TestExportWithoutTheRightToLookUpALease(t *testing.T) {
	db := openStore(t, replkv.Config{})
	w := kv.NewBulkWriter(t.Context(), db)
	for i := range 4 * records.ListedPerLookup {
		succeeds(t, w.Set(fmt.Sprint("other/", i), nil, kv.TTL(time.Hour)))
	}
	succeeds(t, w.Set("app/a", nil, kv.TTL(time.Hour)))
	succeeds(t, w.Flush())
	rule := replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if a.Op == "TimeToLive" {
			return errors.New("not among the calls of an export")
		}
		return nil
	})
	server := grpc.NewServer(replkv.ServerOptions()...)
	succeeds(t, db.RegisterClient(server, rule))
	succeeds(t, db.RegisterAdmin(server, rule))
	l, addr := listenLocally(t)
	go server.Serve(l)
	defer server.Stop()
	call(t, 0, `"ttl":`, "export", "app/", "-e", addr)
}
