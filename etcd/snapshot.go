package etcd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store"
)

// An etcd snapshot is a bbolt database followed by its SHA-256. These are the buckets and keys that
// we need from it. Importing etcd's own package for them would add most of an etcd server to the
// binary.
var (
	keyBucket   = []byte("key") // contains changes, see changeKey
	leaseBucket = []byte("lease")
	metaBucket  = []byte("meta")
	authBucket  = []byte("auth")
	userBucket  = []byte("authUsers")
	roleBucket  = []byte("authRoles")

	compactedKey      = []byte("finishedCompactRev")
	compactingKey     = []byte("scheduledCompactRev")
	appliedKey        = []byte("consistent_index")
	storageVersionKey = []byte("storageVersion")
	authEnabledKey    = []byte("authEnabled")
	authRevisionKey   = []byte("authRevision")
)

// snapshotVersion is the storage version of snapshots. They contain nothing newer. etcd refuses a version above its own,
// and raises a lower one by itself. Releases before 3.6 do not look at it.
const snapshotVersion = "3.5.0"

// changeKey returns the key for a change. number distinguishes between changes in the same
// revision. etcd appends a "t" if the change is a deletion.
func changeKey(rev replkv.Revision, number int) []byte {
	b := append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_')
	return binary.BigEndian.AppendUint64(b, uint64(number))
}

const deletionKeyLen = 8 + 1 + 8 + 1

// sortBytes is the memory for sorting the changes of a snapshot.
const sortBytes = 16 << 20

// Snapshot sends this member's state as an etcd snapshot. The history is not included, so etcd considers it compacted.
// As in etcd, it needs no quorum.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	ctx := stream.Context()
	if err := s.mayOperate(ctx, "Snapshot"); err != nil {
		return err
	}
	s.store.Bulk(ctx, "snapshot of all data started")
	return grpcError(ctx, s.snapshot(ctx, stream.Send))
}

func (s *server) snapshot(ctx context.Context, send func(*pb.SnapshotResponse) error) error {
	dir, err := os.MkdirTemp("", "replkv-etcd-snapshot-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// etcd uses the same free list options, because the default is slow for a large database.
	db, err := bolt.Open(filepath.Join(dir, "db"), 0o600, &bolt.Options{NoSync: true, NoFreelistSync: true, FreelistType: bolt.FreelistMapType})
	if err != nil {
		return err
	}
	defer db.Close()
	if err := s.export(ctx, db); err != nil {
		return err
	}
	if err := s.guard.isRoot(ctx); err != nil { // the data may be newer than the users at the first check
		return err
	}
	return db.View(func(tx *bolt.Tx) error {
		sum, out := sha256.New(), &snapshotWriter{send, tx.Size() + sha256.Size}
		if _, err := tx.WriteTo(io.MultiWriter(sum, out)); err != nil {
			return err
		}
		_, err := out.Write(sum.Sum(nil))
		return err
	})
}

type snapshotWriter struct {
	send func(*pb.SnapshotResponse) error
	left int64
}

func (w *snapshotWriter) Write(b []byte) (int, error) {
	w.left -= int64(len(b))
	return len(b), w.send(&pb.SnapshotResponse{RemainingBytes: uint64(w.left), Blob: b, Version: snapshotVersion})
}

func (s *server) export(ctx context.Context, db *bolt.DB) error {
	tx, err := db.Begin(true)
	if err != nil {
		return err
	}
	w := &boltWriter{db: db, tx: tx}
	defer func() { w.tx.Rollback() }() // has no effect after Commit; without it, db.Close would block after an error
	for _, bucket := range [][]byte{keyBucket, leaseBucket, metaBucket, authBucket, userBucket, roleBucket} {
		if _, err := tx.CreateBucket(bucket); err != nil {
			return err
		}
	}
	state, err := s.store.Freeze(ctx)
	if err != nil {
		return err
	}
	defer state.Close()
	byID, err := newSorter()
	if err != nil {
		return err
	}
	defer byID.Close()
	leases := snapshotLeases{byID}
	if err := leases.list(ctx, state); err != nil {
		return err
	}
	// bbolt keeps each page that a transaction changes in memory, so the changes must be written in its order.
	sorted, err := newSorter()
	if err != nil {
		return err
	}
	defer sorted.Close()
	number := 0
	for item, err := range state.Items(ctx) {
		if err != nil {
			return err
		}
		if item.Key == usersKey {
			if err := w.putUsers(item); err != nil {
				return err
			}
			continue
		}
		if item.Lease != 0 { // if the lease has ended since, it gets a short TTL
			if err := leases.add(item.Lease, leaseUsed, s.timing.minTTL); err != nil {
				return err
			}
		}
		value, err := proto.Marshal(keyValue(item))
		if err == nil {
			err = sorted.Add(changeKey(item.ModRevision, number), value)
		}
		if err != nil {
			return err
		}
		number++
	}
	rev := state.Revision()
	state.Close()
	if err := sorted.Each(func(key, value []byte) error { return cmp.Or(context.Cause(ctx), w.put(keyBucket, key, value)) }); err != nil {
		return err
	}
	n, err := leases.write(ctx, w)
	if err != nil {
		return err
	}
	if n > store.MaxLeases {
		s.store.Logger().Warn("the etcd snapshot has more leases than replkv can import; to back up this cluster, use replkv's own backups or an archive", "leases", n, "limit", store.MaxLeases)
	}
	if err := errors.Join(w.put(metaBucket, compactedKey, changeKey(rev, 0)), w.put(metaBucket, storageVersionKey, []byte(snapshotVersion))); err != nil {
		return err
	}
	return w.tx.Commit()
}

// boltWriter splits its writes into several transactions, because bbolt keeps the pages that a
// transaction changes in memory.
type boltWriter struct {
	db   *bolt.DB
	tx   *bolt.Tx
	size int // number of bytes written in tx
}

const (
	boltTxnBytes = 16 << 20
	boltRowBytes = 128 // the memory for a row in addition to its bytes
)

func (w *boltWriter) put(bucket, key, value []byte) error {
	if w.size > boltTxnBytes {
		if err := w.tx.Commit(); err != nil {
			return err
		}
		tx, err := w.db.Begin(true)
		if err != nil {
			return err
		}
		w.tx, w.size = tx, 0
	}
	w.size += len(key) + len(value) + boltRowBytes
	b := w.tx.Bucket(bucket)
	b.FillPercent = 1 // keys arrive in order
	return b.Put(key, value)
}

func (w *boltWriter) putUsers(item replkv.Item) error {
	u, err := readUsers(item)
	if err != nil {
		return err
	}
	for name, user := range u.table.Users {
		err = errors.Join(err, w.putMessage(userBucket, []byte(name), user))
	}
	for name, role := range u.table.Roles {
		err = errors.Join(err, w.putMessage(roleBucket, []byte(name), role))
	}
	enabled := []byte{0}
	if u.table.Enabled {
		enabled[0] = 1
	}
	return errors.Join(err, w.put(authBucket, authEnabledKey, enabled),
		w.put(authBucket, authRevisionKey, binary.BigEndian.AppendUint64(nil, u.table.Revision)))
}

func (w *boltWriter) putMessage(bucket, key []byte, m proto.Message) error {
	value, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return w.put(bucket, key, value)
}
