package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store"
)

// afterFreeze is a store that passes its frozen state through a function.
type afterFreeze struct {
	bridge.Store
	then func(bridge.Frozen) bridge.Frozen
	log  strings.Builder
}

func (s *afterFreeze) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&s.log, nil)) }

func (s *afterFreeze) Freeze(ctx context.Context) (bridge.Frozen, error) {
	f, err := s.Store.Freeze(ctx)
	return s.then(f), err
}

func (s *afterFreeze) export(t *testing.T) (*bolt.DB, error) {
	file, err := bolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file, (&server{store: s, timing: timingOf(time.Second)}).export(t.Context(), file)
}

func TestSnapshotHasTheLeasesOfTTLs(t *testing.T) {
	db := replkvtest.Open(t)
	want := map[replkv.LeaseID]int64{}
	for _, key := range []string{"stays", "ends"} {
		_, setErr := db.Set(t.Context(), key, nil, replkv.TTL(time.Hour))
		item, err := db.Get(t.Context(), key)
		if err := errors.Join(setErr, err); err != nil {
			t.Fatal(err)
		}
		want[item.Lease] = 3600
	}
	s := &afterFreeze{Store: bridge.Of(db), then: func(f bridge.Frozen) bridge.Frozen {
		if _, err := db.Delete(t.Context(), "ends"); err != nil {
			t.Error(err)
		}
		return f
	}}
	file, err := s.export(t)
	if err != nil || s.log.Len() > 0 {
		t.Fatalf("export returned %v and logged %q, want no error and an empty log", err, &s.log)
	}
	for id, ttl := range want {
		var l leasepb.Lease
		err := file.View(func(tx *bolt.Tx) error {
			return proto.Unmarshal(tx.Bucket(leaseBucket).Get(binary.BigEndian.AppendUint64(nil, uint64(id))), &l)
		})
		if err != nil || l.ID != int64(id) || l.TTL != ttl {
			t.Errorf("lease %d is %v (%v), want the TTL %d", id, &l, err, ttl)
		}
	}
}

// tooManyLeases has one lease more than can be imported. Each comes with err.
type tooManyLeases struct {
	bridge.Frozen
	err error
}

func (f tooManyLeases) EachLease(context.Context) iter.Seq2[replkv.LeaseInfo, error] {
	return func(yield func(replkv.LeaseInfo, error) bool) {
		for id := range replkv.LeaseID(store.MaxLeases + 1) {
			if !yield(replkv.LeaseInfo{ID: id + 1, TTL: time.Hour}, f.err) {
				return
			}
		}
	}
}

func TestSnapshotReportsTroubleWithLeases(t *testing.T) {
	sweep.Heavy(t)
	for _, want := range []error{nil, replkv.ErrCorrupt} {
		s := &afterFreeze{Store: bridge.Of(replkvtest.Open(t)), then: func(f bridge.Frozen) bridge.Frozen { return tooManyLeases{f, want} }}
		_, err := s.export(t)
		if warned := strings.Contains(s.log.String(), "leases=1048577 limit=1048576"); !errors.Is(err, want) || warned != (want == nil) {
			t.Errorf("got %v, want %v; log: %s", err, want, &s.log)
		}
	}
}
