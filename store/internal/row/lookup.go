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

// ChangeReader reads the values of many changes. Keys that were written one after another have changes that are close
// together, and one iterator finds those quickly. It looks up the others by themselves, because
// an iterator would read a block in each level, and not only in the one that has the change.
type ChangeReader struct {
	From pebble.Reader
	it   *pebble.Iterator // nil until it is needed
	key  []byte           // buffer
	rev  uint64           // of the previous call to Value
}

// nearRevisions is about how many changes fit into a block.
const nearRevisions = 128

// Value returns the value that key was set to at revision rev. The caller owns it.
func (c *ChangeReader) Value(rev uint64, key []byte) (value []byte, err error) {
	distance := max(rev, c.rev) - min(rev, c.rev)
	if c.rev = rev; distance > nearRevisions {
		_, value, err = ReadChange(c.From, rev, key)
		return value, err
	}
	b, err := c.Row(rev, key)
	if err != nil {
		return nil, err
	}
	_, value, err = DecodeVersion(b, rev)
	return Clone(value), err
}

// Row returns the row of the change to key at revision rev. It is valid until the next call.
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
		return nil, cmp.Or(AsCorrupt(c.it.Error()), fmt.Errorf("state: %q at revision %d: %w", key, rev, ErrNoChange))
	}
	return ReadValue(c.it)
}

// Close releases the iterator.
func (c *ChangeReader) Close() error {
	if c.it == nil {
		return nil
	}
	return c.it.Close()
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
	defer Unpanic(&err)
	var buf [128]byte
	b, closer, err := r.Get(AppendChangeKey(buf[:0], rev, key))
	if errors.Is(err, pebble.ErrNotFound) {
		return v, nil, fmt.Errorf("state: %q at revision %d: %w", key, rev, ErrNoChange)
	}
	if err != nil {
		return v, nil, fmt.Errorf("state: %w", AsCorrupt(err))
	}
	v, value, err = DecodeVersion(b, rev)
	value = Clone(value)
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
		if to == 0 || to <= rev && v.First() {
			return Version{Mod: to}, nil, nil // the key did not exist, or had been deleted
		}
		if v, value, err = ReadChange(r, to, key); err != nil {
			return v, nil, err
		}
	}
	return v, value, nil
}
