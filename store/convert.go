package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// convertIfOld converts the live engine if it has format 0, and returns the name of the engine that
// is live afterwards. It writes a new engine and then replaces CURRENT. Until then, the release
// that wrote the old engine can still open the directory.
func (s *Store) convertIfOld(name string) (string, error) {
	fs := s.opts.FS
	next := nextEngineName(name)
	began := time.Now()
	from := fs.PathJoin(s.dir, name)
	old, err := format0.IsState(fs, from)
	if err != nil {
		return "", fmt.Errorf("state: %w", err)
	}
	if !old {
		return name, nil
	}
	need, err := format0.StateSpace(fs, from)
	if err == nil {
		err = format0.CheckSpace(fs, s.dir, need)
	}
	if err == nil {
		err = s.convert(from, fs.PathJoin(s.dir, next))
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("state: convert: %w", err), s.removeLeftovers(name))
	}
	if err := s.writeCurrent(next); err != nil {
		return "", err
	}
	s.opts.Logger.Info("converted the state from format 0", "format", command.Format2, "duration", time.Since(began))
	return next, s.removeLeftovers(next)
}

// sortBytes is the memory for sorting the changes of a state. A larger state is sorted in more
// runs, and is converted only once.
const sortBytes = 32 << 20

// convert writes the state in the engine from to a new engine.
func (s *Store) convert(from, to string) (err error) {
	old, err := format0.OpenState(s.opts.FS, from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	temp := s.opts.FS.PathJoin(s.dir, tempPrefix+"convert") // removeLeftovers deletes it
	if err := disk.MkdirAll(s.opts.FS, temp); err != nil {
		return err
	}
	file, err := s.opts.FS.Create(s.opts.FS.PathJoin(temp, "changes"), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	sorted := &collection.Sorter{File: file, Memory: sortBytes, Compress: true} // format0.StateSpace relies on compression
	if s.opts.SmallPieces {
		sorted.Memory = 8 << 10
	}
	out, err := s.newRowWriter(to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.close()) }()

	// Format 0 orders changes by key, but they must be written in the order of their revisions (see
	// spanPolicy).
	total, progress := uint64(0), format0.Begin(s.opts.Logger, "read the keys", 0)
	st, err := translate(old, out.set, func(key []byte, v *row.Version, value []byte) error {
		total++
		progress.Add()
		return sorted.Add(row.AppendChangeKey(nil, v.Mod, key), append(v.Append(nil), value...))
	})
	if err == nil {
		out.e.index = index.New(&out.e.Engine, s.opts.index(), func() {})
		err = out.e.index.Load(index.Position{})
	}
	if err == nil {
		progress := format0.Begin(s.opts.Logger, "write the history", total)
		err = out.copyChanges(st, func(add func(k, row []byte) error) error {
			return sorted.Each(func(k, row []byte) error {
				progress.Add()
				return add(k, row)
			})
		})
	}
	if err != nil {
		return err
	}
	return out.e.flushAll()
}

// oldState decodes the state row of format 0.
func oldState(old *format0.State) (State, error) {
	if old.Row == nil {
		return State{Revision: 1}, nil
	}
	st, err := decodeState(old.Row)
	if err == nil && (st.raised != 0 || st.Revision < 1 || st.Compacted < 0 || st.Compacted > st.Revision) {
		err = fmt.Errorf("%w: invalid state row of format 0", kv.ErrCorrupt)
	}
	return st, err
}

// converted returns what a state of format 0 is converted to.
func (s State) converted() State {
	s.raised, s.oldRules = command.Format2, true
	return s
}

// translate reads and checks a state of format 0. It passes the changes to change, grouped by key,
// and all other rows of the new state to set. It returns the new state.
func translate(old *format0.State, set func(key, value []byte) error, change func(key []byte, v *row.Version, value []byte) error) (State, error) {
	st, err := oldState(old)
	if err != nil {
		return st, err
	}
	st = st.converted()
	leases := map[uint64]*Lease{} // at most format0.MaxLeases
	var last row.Version          // of the current key
	var timed uint64
	steps := []func() error{
		func() error { return set(row.StateKey, st.append(nil)) },
		func() error {
			if old.Config == nil {
				return nil
			}
			return set(row.ConfigKey, old.Config)
		},
		func() error { return old.RuleRows(set) },
		func() error {
			return old.Members(func(o format0.Member) error {
				m := Member{Incarnation: o.Incarnation, Start: o.Start, Sessions: o.Sessions, Added: o.Added, Promote: o.Promote}
				return set(row.MemberKey(o.ID), m.append(nil))
			})
		},
		func() error {
			return old.Sessions(func(o *format0.Session) error {
				s := session{member: o.Member, lowWater: o.LowWater, opened: o.Used.Millis, used: use{time: o.Used.Millis, index: o.Used.Index}}
				for _, seq := range o.Applied { // without the results, because no caller waits for an entry of format 0
					s.results = append(s.results, keptResult{seq: seq})
				}
				return set(row.SessionKey(o.ID), s.append(nil))
			})
		},
		func() error {
			return old.Times(func(revision, millis uint64) error {
				if millis < timed+timeStep {
					return nil
				}
				timed = millis
				return set(row.NumberKey(row.SpaceTime, revision), binary.BigEndian.AppendUint64(nil, millis))
			})
		},
		func() error {
			return old.Leases(func(o format0.Lease) error {
				leases[o.ID] = &Lease{ID: kv.LeaseID(o.ID), Generation: o.Generation, TTL: millis(o.TTL), Remaining: millis(o.Remaining)}
				return nil
			})
		},
		func() error {
			return old.Changes(uint64(st.Compacted), uint64(st.Revision), func(c format0.Change, newest bool) error {
				v := last.Next(c.Revision, uint64(st.Compacted))
				v.Sub = c.Sub
				v.Create = c.Create
				v.Number = c.Version
				v.Lease = c.Lease
				last = v
				if newest {
					last = row.Version{}
				}
				if err := change(c.Key, &v, c.Value); err != nil || !newest || c.Lease == 0 {
					return err
				}
				l := leases[c.Lease]
				if l == nil {
					return fmt.Errorf("%w: key %q is attached to lease %d, which does not exist", kv.ErrCorrupt, c.Key, c.Lease)
				}
				l.Keys++
				l.KeyBytes += uint64(len(c.Key))
				return set(row.HeldKey(l.ID, string(c.Key)), nil)
			})
		},
		func() (err error) {
			for _, id := range slices.Sorted(maps.Keys(leases)) {
				if err == nil {
					err = set(row.LeaseKey(kv.LeaseID(id)), leases[id].append(nil))
				}
			}
			return err
		},
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return st, err
		}
	}
	return st, nil
}

// rowWriter fills a new engine in batches of limited size.
type rowWriter struct {
	e *database
	b *pebble.Batch
}

func (s *Store) newRowWriter(dir string) (*rowWriter, error) {
	if err := disk.MkdirAll(s.opts.FS, dir); err != nil {
		return nil, err
	}
	e, err := openDatabase(dir, s.opts, false, func(*database, error) {}) // the next commit or flush returns the error
	if err != nil {
		return nil, err
	}
	return &rowWriter{e, e.DB.NewBatch()}, nil
}

func (w *rowWriter) set(key, value []byte) error {
	if err := w.b.Set(key, value, nil); err != nil || w.b.Len() < maxApplyBytes/4 {
		return err
	}
	return w.commit()
}

func (w *rowWriter) commit() error {
	b := w.b
	w.b = w.e.DB.NewBatch()
	return w.e.Commit(b)
}

func (w *rowWriter) close() error { return errors.Join(w.b.Close(), w.e.End()) }

// copyChanges writes the rows that each provides in the order of their revisions, and indexes them
// as apply does.
func (w *rowWriter) copyChanges(st State, each func(add func(k, encoded []byte) error) error) error {
	var changes []row.Change
	bytes, x := 0, w.e.index
	publish := func(through uint64) error {
		if err := w.commit(); err != nil {
			return err
		}
		x.Publish(changes, index.Position{Revision: kv.Revision(through)}, func() {})
		clear(changes)
		changes, bytes = changes[:0], 0
		if x.Backlog() < index.BacklogFull {
			return nil
		}
		return x.Write()
	}
	err := each(func(k, encoded []byte) error {
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return err
		}
		// A segment can end only between two revisions.
		if n := len(changes); n > 0 && changes[n-1].Mod < rev && (n >= min(maxApplyRows, x.SegmentChanges()) || bytes >= maxApplyBytes) {
			if err := publish(rev - 1); err != nil {
				return err
			}
		}
		c := row.Change{Key: string(key)}
		if c.Version, c.Value, err = row.DecodeVersion(slices.Clone(encoded), rev); err != nil {
			return err
		}
		changes, bytes = append(changes, c), bytes+len(k)+len(encoded)
		if !c.Live() {
			if err := w.set(row.DeletedKey(rev, c.Key), nil); err != nil {
				return err
			}
		}
		return w.set(k, encoded)
	})
	if err != nil {
		return err
	}
	return publish(uint64(st.Revision))
}
