package large

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// usePebble measures the reference. It is Pebble's best case: the keys are loaded in order, so each
// is in one table, next to its value.
func usePebble(o *options) (err error) {
	opts := &pebble.Options{DisableWAL: true, CacheSize: int64(o.cache), MemTableSize: 64 << 20, MaxOpenFiles: 10_000, Logger: quiet{pebble.DefaultLogger}}
	opts.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db, err := pebble.Open(filepath.Join(o.dir, "pebble"), opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if err := o.fill(db); err != nil {
		return err
	}
	return o.measureReads("Pebble", func(key string) ([]byte, error) {
		value, closer, err := db.Get([]byte(key))
		if err != nil {
			return nil, err
		}
		return slices.Clone(value), closer.Close()
	}, func(from string) error {
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte(from)})
		if err != nil {
			return err
		}
		var values [][]byte
		for ok := it.First(); ok && len(values) < scanKeys; ok = it.Next() {
			values = append(values, slices.Clone(it.Value()))
		}
		return it.Close()
	})
}

// fill loads the keys, unless an earlier run of the step has.
func (o *options) fill(db *pebble.DB) error {
	sorted := make([]uint64, o.keys())
	for i := range sorted {
		sorted[i] = uint64(i) * scatter
	}
	slices.Sort(sorted)
	if _, closer, err := db.Get([]byte(key(int(sorted[o.keys()-1] * gather)))); err == nil {
		return closer.Close()
	}
	for _, n := range sorted {
		if err := db.Set([]byte(key(int(n*gather))), o.valueOf(int(n*gather)), pebble.NoSync); err != nil {
			return err
		}
	}
	return db.Flush()
}

// quiet drops Pebble's messages about single files.
type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}
