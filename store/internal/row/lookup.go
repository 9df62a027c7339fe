package row

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
)

// ItemAt returns the item stored under key at revision rev. v must be the newest version of key.
func ItemAt(r pebble.Reader, key string, v Version, rev uint64) (item kv.Item, err error) {
	v, value, err := VersionAt(r, key, v, rev)
	if err != nil || !v.Live() {
		return item, cmp.Or(err, kv.ErrNotFound)
	}
	if value == nil {
		_, value, err = ReadChange(r, v.Mod, key)
	}
	item = v.Item(key)
	item.Value = value
	return item, err
}

// Clone returns a copy of b. It never returns nil.
func Clone(b []byte) []byte { return append([]byte{}, b...) }

// ChangeReader reads the values of many changes. Keys that were written one after another have
// changes that are close together, and so have neighbours in a run. An iterator finds those
// quickly. It looks up the others by themselves, because an iterator would read a block in each
// level, and not only in the one that has the change.
type ChangeReader struct {
	From   pebble.Reader
	Layout *Layout // where to look first
	// Ascending is set by a caller that reads hundreds of values in the order of their revisions. An
	// iterator then pays off even for distant ones.
	Ascending bool

	it, runs *pebble.Iterator // nil until they are needed
	run      RunID            // the bounds of runs
	key      []byte           // buffer
	rev      uint64           // of the previous call to Value
}

// nearRevisions is about how many changes fit into a block.
const nearRevisions = 128

// Value returns the value that key was set to at revision rev. The caller owns it.
func (c *ChangeReader) Value(rev uint64, key []byte) (value []byte, err error) {
	run, near := c.Layout.Find(rev, key).ID, max(rev, c.rev)-min(rev, c.rev) <= nearRevisions
	c.rev = rev
	var b []byte
	switch {
	case run != InPlace:
		b, err = c.inRun(run, rev, key)
	case near || c.Ascending:
		b, err = c.Row(rev, key)
	default:
		err = ErrNoChange
	}
	if errors.Is(err, ErrNoChange) {
		_, value, err = c.Layout.ReadChange(c.From, rev, key)
		return value, err
	}
	if err != nil {
		return nil, err
	}
	_, value, err = DecodeVersion(b, rev)
	return Clone(value), err
}

// inRun is like Row, for a change in a run.
func (c *ChangeReader) inRun(run RunID, rev uint64, key []byte) (b []byte, err error) {
	defer Unpanic(&err)
	c.key = run.AppendKey(c.key[:0], key)
	next := run == c.run && c.runs.Valid() && c.runs.Next() && bytes.Equal(c.runs.Key(), c.key)
	if run != c.run { // with these bounds, a seek opens no table of another run
		lower, upper := run.Bounds()
		if c.runs != nil {
			c.runs.SetBounds(lower, upper)
		} else if c.runs, err = c.From.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}); err != nil {
			return nil, AsCorrupt(err)
		}
		c.run = run
	}
	if !next && (!c.runs.SeekGE(c.key) || !bytes.Equal(c.runs.Key(), c.key)) {
		return nil, cmp.Or(AsCorrupt(c.runs.Error()), ErrNoChange)
	}
	if b, err = ReadValue(c.runs); err != nil {
		return nil, err
	}
	return changeAt(b, rev)
}

// changeAt returns the change in a row of a run, if it has revision rev.
func changeAt(b []byte, rev uint64) ([]byte, error) {
	at, b, err := SplitRunRow(b)
	if err == nil && at != rev {
		err = ErrNoChange
	}
	return b, err
}

// Row returns the row of the change to key at revision rev, which must be in place. It is valid
// until the next call.
func (c *ChangeReader) Row(rev uint64, key []byte) (b []byte, err error) {
	defer Unpanic(&err)
	if c.it == nil {
		lower, upper := SpaceBounds(SpaceChange)
		if c.it, err = c.From.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}); err != nil {
			return nil, AsCorrupt(err)
		}
	}
	c.key = AppendChangeKey(c.key[:0], rev, key)
	if !c.it.SeekGE(c.key) || !bytes.Equal(c.it.Key(), c.key) {
		// Passing key itself to Errorf would make it escape to the heap, so a scan would allocate a
		// copy of each key, even without an error.
		missing := fmt.Errorf("state: %q at revision %d: %w", string(key), rev, ErrNoChange)
		return nil, cmp.Or(AsCorrupt(c.it.Error()), missing)
	}
	return ReadValue(c.it)
}

// Close releases the iterators.
func (c *ChangeReader) Close() (err error) {
	for _, it := range [...]*pebble.Iterator{c.it, c.runs} {
		if it != nil {
			err = errors.Join(err, it.Close())
		}
	}
	return err
}

// Get returns a copy of the value of key, or nil if there is none.
func Get(r pebble.Reader, key []byte) ([]byte, error) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("state: %w", AsCorrupt(err))
	}
	defer closer.Close()
	return append([]byte{}, v...), nil
}

// ReadNewest reads key's row in SpaceKey. If there is no row, v.Mod is 0.
func ReadNewest[K []byte | string](r pebble.Reader, key K) (v Version, err error) {
	var buf [128]byte
	b, closer, err := r.Get(AppendUserKey(buf[:0], key))
	if errors.Is(err, pebble.ErrNotFound) {
		return v, nil
	}
	if err != nil {
		return v, fmt.Errorf("state: %w", AsCorrupt(err))
	}
	defer closer.Close()
	return DecodeNewest(b)
}

// ErrNoChange means that a change does not exist, usually because it has been removed.
var ErrNoChange = fmt.Errorf("%w: a change listed in the index is missing", kv.ErrCorrupt)

// ReadChange reads the change to key at revision rev. The caller owns the value.
func ReadChange[K []byte | string](r pebble.Reader, rev uint64, key K) (v Version, value []byte, err error) {
	return (*Layout)(nil).ReadChange(r, rev, []byte(key))
}

// ReadChange is like the function, but looks first where l has the change. r may have another
// layout.
func (l *Layout) ReadChange(r pebble.Reader, rev uint64, key []byte) (v Version, value []byte, err error) {
	for run := l.Find(rev, key).ID; ; {
		if v, value, err = readIn(r, run, rev, key); !errors.Is(err, ErrNoChange) {
			return v, value, err
		}
		if l, err = ReadLayout(r); err != nil {
			return v, nil, err
		}
		tried := run
		if run = l.Find(rev, key).ID; run == tried {
			return v, nil, fmt.Errorf("state: %q at revision %d: %w", string(key), rev, ErrNoChange)
		}
	}
}

// readIn reads a change from one place.
func readIn(r pebble.Reader, run RunID, rev uint64, key []byte) (v Version, value []byte, err error) {
	defer Unpanic(&err)
	var buf [128]byte
	var k []byte
	if run == InPlace {
		k = AppendChangeKey(buf[:0], rev, key)
	} else {
		k = run.AppendKey(buf[:0], key)
	}
	b, closer, err := r.Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return v, nil, ErrNoChange
	}
	if err != nil {
		return v, nil, fmt.Errorf("state: %w", AsCorrupt(err))
	}
	if run != InPlace {
		b, err = changeAt(b, rev)
	}
	if err == nil {
		v, value, err = DecodeVersion(b, rev)
		value = Clone(value)
	}
	// If the value cannot be read, Get returns an empty value and Close returns the error.
	if cerr := closer.Close(); cerr != nil {
		err = fmt.Errorf("state: %w", AsCorrupt(cerr))
	}
	return v, value, err
}

// VersionAt returns the version of key at revision rev. v must be the newest version of key, or any
// version after rev. The returned value is nil unless VersionAt had to read the version's row.
func VersionAt[K []byte | string](r pebble.Reader, key K, v Version, rev uint64) (_ Version, value []byte, err error) {
	for v.Mod > rev {
		to := v.Before(rev)
		if to == 0 || (to <= rev && v.First()) {
			return Version{Mod: to}, nil, nil // the key did not exist, or had been deleted
		}
		if v, value, err = ReadChange(r, to, key); err != nil {
			return v, nil, err
		}
	}
	return v, value, nil
}
