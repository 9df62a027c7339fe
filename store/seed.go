package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// seedIndex is the index and term of a seeded state. It is not 0, because a bootstrap at index 1
// would look like the first entry of a log, which new members expect to receive.
const seedIndex = 1

// Seed is the data for a new cluster, whose items keep their revisions and versions.
type Seed struct {
	Revision kv.Revision // at least that of the newest item
	Leases   []kv.LeaseInfo
	// Items calls fn once for each key, in the order of ModRevision. fn does not keep the value.
	Items func(fn func(kv.Item) error) error
}

// OpenSeeded creates a store of the newest format in dir, which must be empty, and opens it. The
// caller must call Bootstrap next. If OpenSeeded fails, the contents of dir are unusable. It is meant
// for replkv's own packages.
func OpenSeeded(ctx context.Context, dir string, o Options, seed Seed) (*Store, error) {
	s := &Store{dir: dir, opts: o.withDefaults()}
	if err := disk.MkdirAll(s.opts.FS, dir); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	name := nextEngineName("")
	w, err := s.newRowWriter(s.opts.FS.PathJoin(dir, name))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(w.seed(ctx, s.opts, seed), w.close()); err != nil {
		return nil, err
	}
	if err := s.writeCurrent(name); err != nil {
		return nil, err
	}
	return Open(dir, o)
}

// seed writes each item as the only change of its key.
func (w *rowWriter) seed(ctx context.Context, o Options, seed Seed) error {
	st := State{Index: seedIndex, Term: seedIndex, Revision: max(1, seed.Revision), raised: command.NewestFormat}
	leases, err := seedLeases(seed.Leases, &o.limits)
	if err != nil {
		return err
	}
	w.e.index = index.New(&w.e.Engine, o.index(), func() {})
	if err := w.e.index.Load(index.Position{}); err != nil {
		return err
	}
	last := kv.Revision(1)
	err = w.copyChanges(st, func(add func(k, encoded []byte) error) error {
		return seed.Items(func(it kv.Item) error {
			if it.Key == "" || it.Version < 1 || it.CreateRevision < 1 || it.CreateRevision > it.ModRevision || it.ModRevision < last || it.ModRevision > st.Revision {
				return fmt.Errorf("%w: key %.200q has version %d and revisions %d and %d, which is impossible", kv.ErrCorrupt, it.Key, it.Version, it.CreateRevision, it.ModRevision)
			}
			last = it.ModRevision
			if err := errors.Join(context.Cause(ctx), w.attach(leases, &o.limits, &it)); err != nil {
				return err
			}
			v := row.Version{Mod: uint64(it.ModRevision), Create: uint64(it.CreateRevision), Number: uint64(it.Version), Lease: uint64(it.Lease), Height: 1}
			return add(row.AppendChangeKey(nil, v.Mod, it.Key), slices.Concat(v.Append(nil), it.Value))
		})
	})
	for i := 0; i < len(seed.Leases) && err == nil; i++ {
		id := seed.Leases[i].ID
		err = w.set(row.LeaseKey(id), leases[id].append(nil))
	}
	if err != nil {
		return err
	}
	if err := errors.Join(w.set(row.StateKey, st.append(nil)), w.commit()); err != nil {
		return err
	}
	return w.e.flushAll()
}

func seedLeases(infos []kv.LeaseInfo, limits *limits) (map[kv.LeaseID]*Lease, error) {
	if len(infos) > limits.leases {
		return nil, fmt.Errorf("%w: there are %d leases; the limit is %d", kv.ErrTooLarge, len(infos), limits.leases)
	}
	leases := make(map[kv.LeaseID]*Lease, len(infos))
	for _, l := range infos {
		if err := errors.Join(l.ID.Validate(), kv.ValidateLeaseTTL(l.TTL)); err != nil {
			return nil, fmt.Errorf("lease %d: %w", l.ID, err)
		}
		leases[l.ID] = &Lease{ID: l.ID, Generation: seedIndex, TTL: l.TTL, Remaining: min(l.TTL, max(0, l.Remaining))}
	}
	return leases, nil
}

// attach attaches an item to its lease, if it has one.
func (w *rowWriter) attach(leases map[kv.LeaseID]*Lease, limits *limits, it *kv.Item) error {
	if it.Lease == 0 {
		return nil
	}
	l := leases[it.Lease]
	if l == nil {
		return fmt.Errorf("%w: key %.200q is attached to lease %d, which does not exist", kv.ErrCorrupt, it.Key, it.Lease)
	}
	l.Keys++
	l.KeyBytes += uint64(len(it.Key))
	if keys, bytes := limits.perLease(command.NewestFormat); l.Keys > keys || l.KeyBytes > bytes {
		return fmt.Errorf("%w: lease %d exceeds %d keys or %d bytes of keys", kv.ErrTooLarge, l.ID, keys, bytes)
	}
	return w.set(row.HeldKey(l.ID, it.Key), nil)
}
