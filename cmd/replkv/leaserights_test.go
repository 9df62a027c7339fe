package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// An application's rule for exports may allow the list of leases, but no lookup of one.
func TestExportWithoutTheRightToLookUpALease(t *testing.T) {
	db := openStore(t, replkv.Config{})
	w := kv.NewBulkWriter(t.Context(), db)
	for i := range 4 * listedPerLookup {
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

// hiddenLeases answers as a server does to a caller that may only write.
type hiddenLeases struct{ kv.Store }

func (hiddenLeases) TimeToLive(context.Context, kv.LeaseID, ...kv.LeaseOption) (kv.LeaseInfo, error) {
	return kv.LeaseInfo{}, kv.ErrPermissionDenied
}

func TestImportWithoutTheRightToLookUpALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &loader{db: hiddenLeases{replkvtest.Open(t)}, leases: loadedLeases{began: time.Now(), notes: t.Output()}}
		succeeds(t, l.write(t.Context(), []record{{key: "a", lease: 7, ttl: time.Second}}))
		time.Sleep(time.Minute)
		succeeds(t, l.write(t.Context(), []record{{key: "b", lease: 7, ttl: time.Second}, {key: "c"}}))
		if want := (loadCounts{Written: 2, Expired: 1}); l.counts != want {
			t.Errorf("got %+v, want %+v", l.counts, want)
		}
	})
}
