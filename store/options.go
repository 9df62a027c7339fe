package store

import (
	"cmp"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/index"
)

// Options configures a store. If a field is zero, its documented default applies.
type Options struct {
	FS     vfs.FS       // default: the operating system's file system
	Logger *slog.Logger // default: no logging
	// CacheBytes limits the memory used for caches. Up to a quarter goes to Pebble, for memtables and
	// blocks of its files. The rest is for recently used keys and values, their order, a filter of all keys, and a list
	// of the ranges whose keys have all been deleted. If the memtables alone fill Pebble's quarter, it may keep
	// 4 MiB of blocks in addition. In a large state, blocks get a whole quarter, at the expense of the keys and values.
	// The default is 128 MiB.
	CacheBytes int64
	// MemTableBytes is the size of a memtable. Up to 8 memtables can exist, but there are usually 2.
	// Each becomes a table and a file of values, so it sets the number of files in a large state. The default is
	// a 32nd of CacheBytes, but from 8 to 32 MiB. Larger ones would make the flush before a snapshot take longer.
	MemTableBytes int64
	// OnFatal is called once, with the first error that makes the state unreliable or unwritable. It
	// must not call the store.
	OnFatal func(error)
	// OnDamage, if set, is called instead of OnFatal when the state turns out to be damaged, and again if
	// the store then has to refuse it. The store keeps running; see Store.Damage. OnDamage must not block.
	OnDamage func()
	// OnBackground is called when background work on the files has failed and will be retried, and with a nil
	// error when that failure has ended. what is a constant text that describes the work. OnBackground must
	// not block or call the store. The default logs each kind of failure once a minute.
	OnBackground func(what string, err error)

	// Limits, if set, make the store keep to its quota and to the disk's reserve of free space.
	Limits *disk.SpaceLimits

	// SmallPieces is for tests. It makes the store keep little in memory and remove history in small
	// pieces, so that a few hundred writes exercise the same code paths as a million.
	SmallPieces bool

	limits          limits // default: formatLimits
	laterCacheBytes int64  // see index.Options
}

func (o Options) withDefaults() Options {
	o.FS = cmp.Or(o.FS, disk.Default)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.OnBackground == nil {
		o.OnBackground = failing.NewBoard(o.Logger).Report
	}
	o.CacheBytes = cmp.Or(o.CacheBytes, 128<<20)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, min(max(o.CacheBytes/32, 8<<20), 32<<20))
	o.limits = cmp.Or(o.limits, formatLimits)
	return o
}

// passive reports whether the store is on a file system that keeps all changes in memory, such as a reader's shadow.
// Such a store applies entries and serves reads, but does not sort, collect or compact.
func (o *Options) passive() bool {
	_, ok := o.FS.(disk.MemoryFS)
	return ok
}

func (o *Options) index() index.Options {
	return index.Options{CacheBytes: o.CacheBytes, MemTableBytes: o.MemTableBytes, SmallPieces: o.SmallPieces, LaterCacheBytes: o.laterCacheBytes}
}
