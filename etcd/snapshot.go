package etcd

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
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
	storageVersionKey = []byte("storageVersion")
	authEnabledKey    = []byte("authEnabled")
	authRevisionKey   = []byte("authRevision")
)

// changeKey returns the key for a change. number distinguishes between changes in the same
// revision. etcd appends a "t" if the change is a deletion.
func changeKey(rev replkv.Revision, number int) []byte {
	b := append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_')
	return binary.BigEndian.AppendUint64(b, uint64(number))
}

const deletionKeyLen = 8 + 1 + 8 + 1

// Snapshot sends the current state as an etcd snapshot. The history is not included, so etcd
// considers it compacted.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	ctx := stream.Context()
	if err := s.may(ctx, replkv.AccessAdmin, "Snapshot"); err != nil {
		return err
	}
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
	if err := s.guard.may(ctx, replkv.Access{Kind: replkv.AccessAdmin}); err != nil { // export may have waited for a leader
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
	return len(b), w.send(&pb.SnapshotResponse{RemainingBytes: uint64(w.left), Blob: b, Version: storageVersion()})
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
	rev, err := s.db.Revision(ctx)
	if err != nil {
		return err
	}
	all, err := s.db.Leases(ctx)
	if err != nil {
		return err
	}
	leases := map[replkv.LeaseID]time.Duration{}
	for _, l := range all {
		leases[l.ID] = l.TTL
	}
	number := 0
	for item, err := range s.past(ctx, int64(rev))(replkv.All()) {
		if err != nil {
			return err
		}
		if item.Key == usersKey {
			if err := w.putUsers(item); err != nil {
				return err
			}
			continue
		}
		if item.Lease != 0 && leases[item.Lease] == 0 { // the lease has ended since rev, so grant a short TTL
			leases[item.Lease] = minTTL * time.Second
		}
		if err := w.putMessage(keyBucket, changeKey(item.ModRevision, number), keyValue(item)); err != nil {
			return err
		}
		number++
	}
	for id, ttl := range leases {
		lease := &leasepb.Lease{ID: int64(id), TTL: int64(ttl / time.Second)}
		if err := w.putMessage(leaseBucket, binary.BigEndian.AppendUint64(nil, uint64(id)), lease); err != nil {
			return err
		}
	}
	if err := errors.Join(w.put(metaBucket, compactedKey, changeKey(rev, 0)), w.put(metaBucket, storageVersionKey, []byte(storageVersion()))); err != nil {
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

const boltTxnBytes = 16 << 20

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
	w.size += len(key) + len(value)
	return w.tx.Bucket(bucket).Put(key, value)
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

// Import creates a new cluster from an etcd snapshot, which is a file written by "etcdctl snapshot
// save". Like replkv.Restore, it fills cfg.Dir, and InitialCluster must contain only this member.
// Other members can join later.
//
// The keys keep their leases, and the leases keep their IDs and TTLs. The new cluster's revisions
// start far above etcd's, so a client that uses an old revision from etcd receives ErrCompacted.
func Import(ctx context.Context, cfg replkv.Config, snapshot string) (replkv.BackupInfo, error) {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(toBackup(ctx, snapshot, w))
	}()
	defer func() {
		cancel()
		r.Close()
		<-done
	}()
	return replkv.Restore(ctx, cfg, r)
}

// toBackup converts an etcd snapshot to a replkv backup. To do so, it runs a store in a temporary
// directory.
func toBackup(ctx context.Context, snapshot string, to io.Writer) error {
	if err := checkSum(snapshot); err != nil {
		return fmt.Errorf("%s: %w", snapshot, err)
	}
	from, err := bolt.Open(snapshot, 0, &bolt.Options{ReadOnly: true})
	if err != nil {
		return fmt.Errorf("%s: %w", snapshot, err)
	}
	defer from.Close()
	dir, err := os.MkdirTemp("", "replkv-etcd-import-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir, MaxKeyBytes: 64 << 10, MaxValueBytes: 3 << 20, SnapshotRateBytes: -1})
	if err != nil {
		return err
	}
	defer db.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the KeepAlive calls in importLeases
	if err := from.View(func(tx *bolt.Tx) error { return importAll(ctx, db, tx) }); err != nil {
		return fmt.Errorf("%s: %w", snapshot, err)
	}
	_, err = db.Backup(ctx, to)
	return err
}

func checkSum(snapshot string) error {
	f, err := os.Open(snapshot)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	sum, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.CopyN(sum, f, info.Size()-sha256.Size); err != nil {
		return err
	}
	if _, err := io.ReadFull(f, want); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return fmt.Errorf("%w: not a complete etcd snapshot: the checksum does not match", replkv.ErrCorrupt)
	}
	return nil
}

func importAll(ctx context.Context, db *replkv.DB, tx *bolt.Tx) error {
	changes, leases := tx.Bucket(keyBucket), tx.Bucket(leaseBucket)
	if changes == nil || leases == nil {
		return fmt.Errorf("%w: not an etcd snapshot", replkv.ErrCorrupt)
	}
	granted, err := importLeases(ctx, db, leases)
	if err != nil {
		return err
	}
	newest := map[string][]byte{} // the newest change to each key
	err = forEachChange(changes, func(change []byte, kv *mvccpb.KeyValue) error {
		newest[string(kv.Key)] = change
		return nil
	})
	if err != nil {
		return err
	}
	if err := importUsers(ctx, db, tx); err != nil {
		return err
	}
	var batch replkv.Txn
	size := 0
	write := func() error {
		_, err := db.Txn(ctx, batch)
		batch.Then, size = nil, 0
		return err
	}
	err = forEachChange(changes, func(change []byte, kv *mvccpb.KeyValue) error {
		// "etcdutl snapshot restore --bump-revision" adds a change without a key.
		if len(change) == deletionKeyLen || len(kv.Key) == 0 || string(kv.Key) == usersKey || !bytes.Equal(change, newest[string(kv.Key)]) {
			return nil
		}
		op := replkv.SetOp(string(kv.Key), kv.Value)
		if granted[kv.Lease] { // etcd may keep a key whose lease no longer exists
			op.Lease = replkv.LeaseID(kv.Lease)
		}
		more := len(kv.Key) + len(kv.Value)
		if size+more > importBytes || len(batch.Then) == importOps {
			if err := write(); err != nil {
				return err
			}
		}
		batch.Then, size = append(batch.Then, op), size+more
		return nil
	})
	if err != nil {
		return err
	}
	return write()
}

const importBytes, importOps = 1 << 20, 1000 // limits per transaction

func importUsers(ctx context.Context, db *replkv.DB, tx *bolt.Tx) error {
	auth, users, roles := tx.Bucket(authBucket), tx.Bucket(userBucket), tx.Bucket(roleBucket)
	if auth == nil || users == nil || roles == nil || auth.Get(authRevisionKey) == nil {
		return nil
	}
	t := newUserTable()
	t.Enabled, t.Secret = bytes.Equal(auth.Get(authEnabledKey), []byte{1}), rand.Text()
	t.Revision = binary.BigEndian.Uint64(auth.Get(authRevisionKey))
	err := users.ForEach(func(name, value []byte) error {
		t.Users[string(name)] = &authpb.User{}
		return proto.Unmarshal(value, t.Users[string(name)])
	})
	err = errors.Join(err, roles.ForEach(func(name, value []byte) error {
		t.Roles[string(name)] = &authpb.Role{}
		return proto.Unmarshal(value, t.Roles[string(name)])
	}))
	if err != nil {
		return err
	}
	if len(t.Users)+len(t.Roles) == 0 {
		return nil
	}
	value, err := json.Marshal(t)
	if err != nil {
		return err
	}
	_, err = db.Set(ctx, usersKey, value)
	return err
}

func importLeases(ctx context.Context, db *replkv.DB, leases *bolt.Bucket) (granted map[int64]bool, err error) {
	granted = map[int64]bool{}
	return granted, leases.ForEach(func(_, value []byte) error {
		var l leasepb.Lease
		if err := proto.Unmarshal(value, &l); err != nil {
			return err
		}
		id, err := db.Grant(ctx, time.Duration(min(l.TTL, maxTTL))*time.Second, replkv.WithLeaseID(replkv.LeaseID(l.ID)))
		if err != nil {
			return err
		}
		granted[l.ID] = true
		go db.KeepAlive(ctx, id) // the import may take longer than the TTL
		return nil
	})
}

func forEachChange(changes *bolt.Bucket, fn func(change []byte, kv *mvccpb.KeyValue) error) error {
	return changes.ForEach(func(change, value []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(value, &kv); err != nil {
			return err
		}
		return fn(change, &kv)
	})
}
