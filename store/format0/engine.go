package format0

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// suffixBytes is the length of the revision at the end of a data key. It includes the last byte,
// which contains this length.
const suffixBytes = 9

func split(k []byte) int {
	if n := len(k); n > suffixBytes && k[n-1] == suffixBytes {
		return n - suffixBytes
	}
	return len(k)
}

// comparer orders the rows of a state. It does not shorten keys, which only a writer benefits from.
var comparer = (&pebble.Comparer{
	Name:  "replkv.mvcc.v1",
	Split: split,
	Compare: func(a, b []byte) int {
		i, j := split(a), split(b)
		return cmp.Or(bytes.Compare(a[:i], b[:j]), bytes.Compare(a[i:], b[j:]))
	},
	Equal:                bytes.Equal,
	ComparePointSuffixes: bytes.Compare,
	CompareRangeSuffixes: bytes.Compare,
	AbbreviatedKey:       func(k []byte) uint64 { return pebble.DefaultComparer.AbbreviatedKey(k[:split(k)]) },
	Separator:            func(dst, a, _ []byte) []byte { return append(dst, a...) },
	Successor:            func(dst, a []byte) []byte { return append(dst, a...) },
}).EnsureDefaults()

// manifests returns the names of Pebble's manifests in dir, which need not exist.
func manifests(fs disk.FS, dir string) (out []string, err error) {
	names, err := fs.List(dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	for _, n := range names {
		if strings.HasPrefix(n, "MANIFEST-") {
			out = append(out, fs.PathJoin(dir, n))
		}
	}
	return out, nil
}

// IsState reports whether the engine in dir is a state of format 0. Only that format has a comparer
// of its own, and every manifest begins with the comparer's name.
func IsState(fs disk.FS, dir string) (bool, error) {
	names, err := manifests(fs, dir)
	if err != nil {
		return false, err
	}
	for _, name := range names {
		f, err := fs.Open(name)
		if err != nil {
			return false, err
		}
		head, err := io.ReadAll(io.LimitReader(f, 32))
		if err = errors.Join(err, f.Close()); err != nil {
			return false, err
		}
		if bytes.Contains(head, []byte(comparer.Name)) {
			return true, nil
		}
	}
	return false, nil
}

// engine is a Pebble database that is open for reading.
type engine struct {
	db    *pebble.DB
	fatal atomic.Pointer[error]
}

func (e *engine) open(fs disk.FS, dir string, c *pebble.Comparer) (err error) {
	defer e.classify(&err)
	e.db, err = pebble.Open(dir, &pebble.Options{FS: fs, Comparer: c, ReadOnly: true, CacheSize: 32 << 20, DisableTableStats: true, Logger: e,
		// The read that finds damage also returns it. Pebble's default listener would call Fatalf.
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}})
	return disk.OpenError(err)
}

// Infof, Errorf and Fatalf implement pebble.Logger. A read-only database does no work in the
// background, so its errors reach the caller.
func (e *engine) Infof(string, ...any)  {}
func (e *engine) Errorf(string, ...any) {}
func (e *engine) Fatalf(format string, args ...any) {
	err := corrupt(format, args...)
	e.fatal.CompareAndSwap(nil, &err)
}

// classify must be deferred around all calls to Pebble. It turns each way in which Pebble reports
// damage into kv.ErrCorrupt.
func (e *engine) classify(err *error) {
	if p := recover(); p != nil {
		*err = corrupt("%v", p)
	}
	if fatal := e.fatal.Load(); fatal != nil {
		*err = *fatal
	}
	if pebble.IsCorruptionError(*err) && !errors.Is(*err, kv.ErrCorrupt) {
		*err = fmt.Errorf("%w: %w", kv.ErrCorrupt, *err)
	}
}

// Close closes the database.
func (e *engine) Close() (err error) {
	defer e.classify(&err)
	return e.db.Close()
}

// get returns a copy of a row, or nil if there is none.
func (e *engine) get(key []byte) (_ []byte, err error) {
	defer e.classify(&err)
	return get(e.db, key)
}

func get(r pebble.Reader, key []byte) ([]byte, error) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, v...), closer.Close()
}

// scan is like the function scan, for the database.
func (e *engine) scan(lower, upper []byte, reverse bool, fn func(k, v []byte) error) (err error) {
	defer e.classify(&err)
	return scan(e.db, lower, upper, reverse, fn)
}

// errStop ends a scan without an error.
var errStop = errors.New("stop")

// scan calls fn with each row from lower up to, but not including, upper. The arguments are valid
// only during the call.
func scan(r pebble.Reader, lower, upper []byte, reverse bool, fn func(k, v []byte) error) (err error) {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, it.Close()) }()
	first, next := it.First, it.Next
	if reverse {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		v, err := it.ValueAndErr()
		if err == nil {
			err = fn(it.Key(), v)
		}
		if err == errStop {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return it.Error()
}

// Verify is disk.Verify for a file of a state of format 0.
func Verify(fs disk.FS, name string) (err error) {
	if !strings.HasSuffix(name, ".sst") {
		return disk.Verify(fs, name)
	}
	defer new(engine).classify(&err)
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	r, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer r.Close()
	schema := colblk.DefaultKeySchema(comparer, 16)
	t, err := sstable.NewReader(context.Background(), r, sstable.ReaderOptions{Comparer: comparer, KeySchemas: sstable.MakeKeySchemas(&schema)})
	if err != nil {
		return err
	}
	return t.ValidateBlockChecksums()
}
