package raftlog

import (
	"log/slog"
	"time"

	"github.com/replkv/replkv/store/disk"
)

const (
	// DefaultCacheBytes is enough for the entries that replication reads for followers that are
	// keeping up. The cache must have space for several 1 MiB entries. A larger cache would not help,
	// because read-ahead serves a lagging follower at about the same cost.
	DefaultCacheBytes = 8 << 20

	// DefaultWriteDeadline is how long a write may take. It must be longer than the pause that occurs
	// when a network disk fails over, which is a few seconds. It must not be much longer, because a
	// leader with a hanging disk remains the leader for as long as it sends heartbeats, and callers
	// give up after 10 s.
	DefaultWriteDeadline = 10 * time.Second

	// DefaultSegmentBytes corresponds to a few seconds of heavy writes. Files are deleted only as a
	// whole, and Open reads whatever is left, so larger files would slow down Open. Smaller files
	// would cost more, because each new file takes two syncs.
	DefaultSegmentBytes = 16 << 20
)

// Options configures a Log. If a field is zero, its documented default applies.
type Options struct {
	// FS holds the files. The default is disk.Default.
	FS disk.FS
	// Logger records failures. By default, nothing is logged.
	Logger *slog.Logger
	// CacheBytes limits the size of the cache for the newest entries, including the overhead for each
	// row. The memory in use may exceed it by the size of one StoreLogs call. 0 means
	// DefaultCacheBytes, and a negative value disables the cache. Each append also drops the entries
	// that have been cached for more than a minute or two.
	CacheBytes int64
	// WriteDeadline limits how long each write, and Close, may take. 0 means DefaultWriteDeadline, and
	// a negative value means no limit.
	WriteDeadline time.Duration
	// OnFatal is called once, with the first fatal error, on the goroutine on which the error
	// occurred. It must not block or call the Log. It may be nil.
	OnFatal func(error)
	// SegmentBytes is the size at which the log starts a new file. 0 means DefaultSegmentBytes.
	SegmentBytes int64
	// KeepData lets the cache keep the Data of stored entries instead of a copy, as raft's own cache
	// does. The caller must then never change that Data.
	KeepData bool
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = disk.Default
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if o.WriteDeadline == 0 {
		o.WriteDeadline = DefaultWriteDeadline
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = DefaultSegmentBytes
	}
	return o
}
