package etcd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store"
)

// The highest limits that a replkv.Config can have.
const (
	maxKeyBytes   = 64 << 10
	maxValueBytes = 3 << 20
)

// ErrWouldLoseWrites means that Import has written nothing, because it would have to leave out
// writes that etcd may have acknowledged.
var ErrWouldLoseWrites = errors.New("the import may lose acknowledged writes")

// Import creates a new cluster from an etcd snapshot, which is a file written by "etcdctl snapshot
// save". It also accepts the data directory of a stopped etcd, or its file member/snap/db.
// Like replkv.Restore, it fills cfg.Dir.
// InitialCluster must contain only this member. To let other members join, open it with Join instead.
//
// The keys keep their revisions, versions and leases, and the leases keep their IDs and TTLs. The
// history is not imported. The cluster's revision starts far above etcd's, so a client that uses an
// old revision from etcd receives ErrCompacted.
//
// If a key or a lease exceeds a limit, Import returns ErrTooLarge with its name before it writes to
// cfg.Dir. It sorts the keys, without their values, in os.TempDir.
//
// Import returns ErrWouldLoseWrites if etcd's log has entries that its database lacks, if that log
// cannot be read, or if etcd has the key "\x00", which is reserved here.
func Import(ctx context.Context, cfg replkv.Config, snapshot string) (replkv.BackupInfo, error) {
	return importFrom(ctx, cfg, snapshot, false)
}

// ImportAcceptingLoss is like Import, but logs a warning and goes on where that returns
// ErrWouldLoseWrites.
func ImportAcceptingLoss(ctx context.Context, cfg replkv.Config, snapshot string) (replkv.BackupInfo, error) {
	return importFrom(ctx, cfg, snapshot, true)
}

func importFrom(ctx context.Context, cfg replkv.Config, snapshot string, acceptLoss bool) (replkv.BackupInfo, error) {
	fail := func(err error) (replkv.BackupInfo, error) {
		return replkv.BackupInfo{}, fmt.Errorf("%s: %w", snapshot, err)
	}
	src, err := openSource(snapshot)
	if err != nil {
		return fail(err)
	}
	defer src.close()
	live, err := newSorter()
	if err != nil {
		return fail(err)
	}
	defer live.Close()
	im := &importer{tx: src.tx, live: live, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
	if err := readingBolt(func() error { return im.survey(ctx) }); err != nil {
		return fail(err)
	}
	if loss := errors.Join(src.checkLog(im.log), im.loss); loss != nil {
		if !acceptLoss {
			return fail(loss)
		}
		im.log.Warn("importing although writes may be lost", "error", loss)
	}
	return replkv.Restore(ctx, cfg, bridge.SeedReader{Seed: im.seed})
}

// importer turns a snapshot into a seed.
type importer struct {
	tx      *bolt.Tx
	log     *slog.Logger
	changes *bolt.Bucket
	seed    store.Seed
	leases  map[int64]*leaseUse
	live    *sorter // its keys are the bolt keys of the changes to import
	users   []byte  // the value of usersKey, if there are users or roles
	loss    error   // is set if a key must be left out
}

// leaseUse counts the keys of a lease.
type leaseUse struct{ keys, bytes uint64 }

// survey finds the newest change of each key, and checks all limits.
func (im *importer) survey(ctx context.Context) (err error) {
	im.changes = im.tx.Bucket(keyBucket)
	if im.changes == nil || im.tx.Bucket(leaseBucket) == nil {
		return fmt.Errorf("%w: not an etcd snapshot", replkv.ErrCorrupt)
	}
	im.seed.Revision = 1
	im.seed.Items = func(fn func(replkv.Item) error) error { return readingBolt(func() error { return im.items(fn) }) }
	if meta := im.tx.Bucket(metaBucket); meta != nil { // a compaction may have removed the newest change
		im.noteRevision(meta.Get(compactedKey))
		im.noteRevision(meta.Get(compactingKey))
	}
	if err := im.readLeases(); err != nil {
		return err
	}
	if err := im.findLive(ctx); err != nil {
		return err
	}
	if im.users, err = importUsers(im.tx); len(im.users) > maxValueBytes {
		return fmt.Errorf("%w: the users and roles take %d bytes; the limit is %d bytes", replkv.ErrTooLarge, len(im.users), maxValueBytes)
	}
	return err
}

func (im *importer) noteRevision(change []byte) {
	if len(change) >= 8 {
		im.seed.Revision = max(im.seed.Revision, replkv.Revision(binary.BigEndian.Uint64(change)))
	}
}

func (im *importer) readLeases() error {
	im.leases = map[int64]*leaseUse{}
	return im.tx.Bucket(leaseBucket).ForEach(func(_, value []byte) error {
		var l leasepb.Lease
		switch err := proto.Unmarshal(value, &l); {
		case err != nil:
			return fmt.Errorf("%w: %w", replkv.ErrCorrupt, err)
		case l.ID <= 0:
			return fmt.Errorf("%w: lease %016x has an ID that is not positive; revoke it in etcd first", replkv.ErrInvalidArgument, l.ID)
		case len(im.leases) == store.MaxLeases:
			return fmt.Errorf("%w: lease %016x exceeds the limit of %d leases", replkv.ErrTooLarge, l.ID, store.MaxLeases)
		}
		ttl := time.Duration(min(max(l.TTL, 1), maxTTL)) * time.Second
		im.leases[l.ID] = &leaseUse{}
		im.seed.Leases = append(im.seed.Leases, replkv.LeaseInfo{ID: replkv.LeaseID(l.ID), TTL: ttl, Remaining: ttl})
		return nil
	})
}

// findLive sorts the changes by key, and passes the last one of each key to keep.
func (im *importer) findLive(ctx context.Context) error {
	byKey, err := newSorter()
	if err != nil {
		return err
	}
	defer byKey.Close()
	err = im.changes.ForEach(func(change, value []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(value, &kv); err != nil {
			return fmt.Errorf("%w: %w", replkv.ErrCorrupt, err)
		}
		im.noteRevision(change)
		if len(kv.Key) == 0 { // added by "etcdutl snapshot restore --bump-revision"
			return nil
		}
		facts := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(kv.Lease)), uint64(len(kv.Value)))
		return errors.Join(context.Cause(ctx), byKey.Add(slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(kv.Key))), kv.Key, change), facts))
	})
	if err != nil {
		return err
	}
	var last surveyed
	err = byKey.Each(func(k, facts []byte) (err error) {
		n := 4 + binary.BigEndian.Uint32(k)
		next := surveyed{key: k[4:n], change: k[n:], lease: int64(binary.BigEndian.Uint64(facts)), valueBytes: binary.BigEndian.Uint64(facts[8:])}
		if !bytes.Equal(last.key, next.key) {
			err = im.keep(last)
		}
		last = next
		return cmp.Or(err, context.Cause(ctx))
	})
	if err != nil {
		return err
	}
	return im.keep(last)
}

// surveyed is a change without its value.
type surveyed struct {
	key, change []byte
	lease       int64
	valueBytes  uint64
}

// keep checks the newest change of a key, and notes it unless it is a deletion.
func (im *importer) keep(c surveyed) error {
	switch {
	case c.key == nil || len(c.change) == deletionKeyLen:
		return nil
	case string(c.key) == usersKey:
		im.loss = fmt.Errorf("%w: the key %q is reserved; move its value to another key in etcd, and delete it", ErrWouldLoseWrites, usersKey)
		return nil
	case len(c.key) > maxKeyBytes:
		return fmt.Errorf("%w: key %.200q is %d bytes long; the limit is %d bytes", replkv.ErrTooLarge, c.key, len(c.key), maxKeyBytes)
	case c.valueBytes > maxValueBytes:
		return fmt.Errorf("%w: the value of key %.200q is %d bytes long; the limit is %d bytes (the highest MaxValueBytes)", replkv.ErrTooLarge, c.key, c.valueBytes, maxValueBytes)
	}
	if l := im.leases[c.lease]; l != nil {
		l.keys, l.bytes = l.keys+1, l.bytes+uint64(len(c.key))
		if l.keys > command.MaxLeaseKeys2 || l.bytes > command.MaxLeaseKeyBytes2 {
			return fmt.Errorf("%w: lease %016x, which has the key %.200q, exceeds the limit of %d keys or %d bytes of keys",
				replkv.ErrTooLarge, c.lease, c.key, command.MaxLeaseKeys2, command.MaxLeaseKeyBytes2)
		}
	}
	return im.live.Add(bytes.Clone(c.change), nil)
}

// items implements store.Seed.Items.
func (im *importer) items(fn func(replkv.Item) error) error {
	err := im.live.Each(func(change, _ []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(im.changes.Get(change), &kv); err != nil {
			return err
		}
		item := replkv.Item{Key: string(kv.Key), Value: kv.Value, Version: kv.Version,
			CreateRevision: replkv.Revision(kv.CreateRevision), ModRevision: replkv.Revision(kv.ModRevision)}
		if im.leases[kv.Lease] != nil { // etcd may keep a key whose lease no longer exists
			item.Lease = replkv.LeaseID(kv.Lease)
		}
		return fn(item)
	})
	if err != nil || im.users == nil {
		return err
	}
	return fn(replkv.Item{Key: usersKey, Value: im.users, Version: 1, CreateRevision: im.seed.Revision, ModRevision: im.seed.Revision})
}

// importUsers returns the value for usersKey, or nil if there are neither users nor roles.
func importUsers(tx *bolt.Tx) ([]byte, error) {
	auth := tx.Bucket(authBucket)
	users := tx.Bucket(userBucket)
	roles := tx.Bucket(roleBucket)
	if auth == nil || users == nil || roles == nil || len(auth.Get(authRevisionKey)) != 8 {
		return nil, nil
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
	if err != nil || len(t.Users)+len(t.Roles) == 0 {
		return nil, err
	}
	return json.Marshal(t)
}
