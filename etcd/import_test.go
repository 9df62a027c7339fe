package etcd_test

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
)

// snapshotOf writes an etcd snapshot with one lease and the given changes, and compacted up to a
// revision.
func snapshotOf(t *testing.T, lease, compacted int64, changes ...*mvccpb.KeyValue) string {
	file := filepath.Join(t.TempDir(), "snapshot.db")
	db := must[*bolt.DB](t)(bolt.Open(file, 0o600, &bolt.Options{NoSync: true}))
	changeKey := func(rev int64, n int) []byte {
		return binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_'), uint64(n))
	}
	err := db.Update(func(tx *bolt.Tx) error {
		put := func(bucket string, key, value []byte) error {
			return must[*bolt.Bucket](t)(tx.CreateBucketIfNotExists([]byte(bucket))).Put(key, value)
		}
		err := errors.Join(put("meta", []byte("finishedCompactRev"), changeKey(compacted, 0)),
			put("lease", []byte("l"), must[[]byte](t)(proto.Marshal(&leasepb.Lease{ID: lease, TTL: 600}))))
		for i, kv := range changes {
			err = errors.Join(err, put("key", changeKey(kv.ModRevision, i), must[[]byte](t)(proto.Marshal(kv))))
		}
		return err
	})
	err = errors.Join(err, db.Close())
	b := must[[]byte](t)(os.ReadFile(file))
	sum := sha256.Sum256(b)
	if err := errors.Join(err, os.WriteFile(file, append(b, sum[:]...), 0o600)); err != nil {
		t.Fatal(err)
	}
	return file
}

func changeOf(key string, valueBytes int, lease int64) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: []byte(key), Value: make([]byte, valueBytes), CreateRevision: 2, ModRevision: 5, Version: 3, Lease: lease}
}

func TestImportRefuses(t *testing.T) {
	var full []*mvccpb.KeyValue
	for i := range 257 {
		full = append(full, changeOf(fmt.Sprintf("%065536d", i), 0, 0xab))
	}
	for name, c := range map[string]struct {
		file string
		want error
	}{
		`key "large"`:            {snapshotOf(t, 1, 0, changeOf("fine", 1, 0), changeOf("large", 3<<20+1, 0)), replkv.ErrTooLarge},
		`key "longlong`:          {snapshotOf(t, 1, 0, changeOf(strings.Repeat("long", 20_000), 1, 0)), replkv.ErrTooLarge},
		"lease 00000000000000ab": {snapshotOf(t, 0xab, 0, full...), replkv.ErrTooLarge},
		"lease -000000000000005": {snapshotOf(t, -5, 0, changeOf("k", 1, -5)), replkv.ErrInvalidArgument},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		if _, err := etcd.Import(t.Context(), replkv.Config{Dir: dir}, c.file); !errors.Is(err, c.want) || !strings.Contains(err.Error(), name) {
			t.Errorf("got %.400v, want %v with %s", err, c.want, name)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the directory was created", name)
		}
	}
}

// TestImportedStore checks that imported keys behave like any others, and that only their newest
// change counts.
func TestImportedStore(t *testing.T) {
	const compacted = 5e12 // above all changes, and above what a bootstrap adds
	cfg, ctx := replkv.Config{Dir: t.TempDir()}, t.Context()
	file := snapshotOf(t, 7, compacted, changeOf("k", 3<<20+1, 0), changeOf("k", 1, 0), changeOf("leased", 1, 7), changeOf("orphan", 1, 8))
	must[replkv.BackupInfo](t)(etcd.Import(ctx, cfg, file))
	db := must[*replkv.DB](t)(replkv.Open(cfg))
	defer db.Close()
	rev := must[replkv.Revision](t)(db.Set(ctx, "k", nil, replkv.IfRevision(5)))
	if item := must[replkv.Item](t)(db.Get(ctx, "k")); rev <= compacted || item.CreateRevision != 2 || item.Version != 4 {
		t.Errorf("imported k after a Set at revision %d = %+v, want a revision above %d, CreateRevision 2, Version 4",
			rev, item, int64(compacted))
	}
	if err := db.Revoke(ctx, 7); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Get(ctx, "leased"); !errors.Is(err, replkv.ErrNotFound) {
		t.Errorf("after its lease has ended: %v", err)
	}
	addr := serve(t, db, etcd.Options{})
	c := connect(t, addr)
	if err := db.Compact(ctx, rev+1); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Defragment(ctx, addr); err != nil { // checks the segments' counts of the imported changes
		t.Fatal(err)
	}
	if all := readAll(ctx, t, c); all.Count != 2 || all.Kvs[1].Lease != 0 || all.Kvs[1].ModRevision != 5 {
		t.Errorf("keys after compaction = %v, want 2, the second without a lease and with ModRevision 5", all.Kvs)
	}
}
