// Command pebble measures a single Pebble store that syncs every write, but does not replicate it.
// The result is an upper bound for the other systems. It also serves the groups single and reads.
package main

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/bench/reader"
	group "github.com/replkv/replkv/bench/single"
	"github.com/replkv/replkv/bench/system"
)

func main() {
	if group.Requested() {
		group.Serve(openEmbedded)
		return
	}
	if reader.Requested() {
		reader.Main("pebble", openSingle)
		return
	}
	system.Main("pebble", "github.com/cockroachdb/pebble/v2", open)
}

type store struct{ db *pebble.DB }

// open uses a cache and memtables that are large enough for the test data. Otherwise, the result
// would depend on Pebble's defaults of 8 MiB and 4 MiB.
func open(dir string) (system.System, error) {
	db, err := pebble.Open(system.MemberDir(dir, 0), &pebble.Options{MemTableSize: 64 << 20, CacheSize: 64 << 20,
		MemTableStopWritesThreshold: 4, Logger: quiet{}})
	if err != nil {
		return nil, err
	}
	return &store{db}, nil
}

func (s *store) Set(_ context.Context, key string, value []byte) error {
	return s.db.Set([]byte(key), value, pebble.Sync)
}

func (s *store) Get(_ context.Context, key string) ([]byte, error) {
	v, closer, err := s.db.Get([]byte(key))
	if err != nil {
		return nil, err
	}
	return append([]byte(nil), v...), closer.Close()
}

func (s *store) GetAny(ctx context.Context, _ int, key string) ([]byte, error) {
	return s.Get(ctx, key)
}
func (s *store) Readers() int  { return 1 }
func (s *store) Majority() int { return 1 }
func (s *store) Close() error  { return s.db.Close() }

// quiet drops all of Pebble's log messages except errors.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(format string, args ...any) { pebble.DefaultLogger.Errorf(format, args...) }
func (quiet) Fatalf(format string, args ...any) { pebble.DefaultLogger.Fatalf(format, args...) }
