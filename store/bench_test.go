package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

const (
	benchKeys  = 1_000_000
	benchBatch = 512
)

func benchKey(i int) []byte { return fmt.Appendf(nil, "key-%012d", i) }

// loader applies operations to a store in batches of 512, with one batch per entry.
type loader struct {
	tb         testing.TB
	s          *Store
	index, seq uint64
}

// largeCache is for benchmarks that should not depend on the disk.
var largeCache = Options{CacheBytes: 512 << 20}

func newLoader(tb testing.TB, o Options) *loader {
	s, err := Open(tb.TempDir(), o)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { s.Close() })
	l := &loader{tb: tb, s: s, index: 1}
	if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
		tb.Fatal(err)
	}
	return l
}

func (l *loader) entry(ops []*command.Op) Entry {
	l.index++
	l.seq++
	return encodeEntry(l.index, encodeBatch(testSession, l.seq, l.seq-1, ops...))
}

func (l *loader) apply(ops []*command.Op) []Result {
	res, err := l.s.Apply([]Entry{l.entry(ops)})
	if err != nil {
		l.tb.Fatal(err)
	}
	return res
}

// fill writes n keys in order.
func (l *loader) fill(n int) {
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	l.write(order)
}

func (l *loader) write(keys []int) {
	value := make([]byte, 256)
	for part := range slices.Chunk(keys, benchBatch) {
		var ops []*command.Op
		for _, j := range part {
			binary.LittleEndian.PutUint64(value, uint64(j)*0x9e3779b97f4a7c15)
			ops = append(ops, &command.Op{Kind: command.Set, Key: benchKey(j), Value: slices.Clone(value)})
		}
		l.apply(ops)
	}
}

// BenchmarkApply applies batches of 512 updates to a store with 1M keys and reports ns per
// operation. The updates are either unconditional or conditional on the key's revision.
func BenchmarkApply(b *testing.B) {
	for _, conditional := range []bool{false, true} {
		b.Run(fmt.Sprintf("conditional=%v", conditional), func(b *testing.B) {
			l := newLoader(b, largeCache)
			l.fill(benchKeys)
			rng := rand.New(rand.NewPCG(1, 1))
			value := make([]byte, 256)
			var entries []Entry
			for n := 0; n < b.N; n += benchBatch {
				var ops []*command.Op
				for range min(benchBatch, b.N-n) {
					op := &command.Op{Kind: command.Set, Key: benchKey(rng.IntN(benchKeys)), Value: value}
					op.Conditional, op.IfRevision = conditional, 2 // most updates conflict, but the expensive part is the read
					ops = append(ops, op)
				}
				entries = append(entries, l.entry(ops))
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := range entries {
				if _, err := l.s.Apply(entries[i : i+1]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkGet(b *testing.B) {
	l := newLoader(b, largeCache)
	l.fill(benchKeys)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		rng := rand.New(rand.NewPCG(rand.Uint64(), 1))
		for pb.Next() {
			if _, err := l.s.Get(string(benchKey(rng.IntN(benchKeys))), 0); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkScan reads ranges of keys that were written either in order or in random order. With
// 50,000 keys, all of them are in memory. With 500,000, most are not.
func BenchmarkScan(b *testing.B) {
	for _, keys := range []int{50_000, 500_000} {
		for _, sorted := range []bool{true, false} {
			l := newLoader(b, Options{})
			if sorted {
				l.fill(keys)
			} else {
				l.write(rand.New(rand.NewPCG(1, 1)).Perm(keys))
			}
			for _, n := range []int{10, 10_000} {
				b.Run(fmt.Sprintf("keys=%d/sorted=%v/range=%d", keys, sorted, n), func(b *testing.B) {
					rng := rand.New(rand.NewPCG(1, 1))
					for i := 0; i < b.N; i += n {
						from := rng.IntN(keys - n)
						items, _, _, err := l.s.Scan(kv.Between(string(benchKey(from)), string(benchKey(from+n))), Page{})
						if err != nil || len(items) != n {
							b.Fatal(len(items), err)
						}
					}
				})
			}
		}
	}
}

// BenchmarkSweep removes b.N versions of 256 bytes each on a real disk. There are ten versions per
// key, and the keys were written in random order.
func BenchmarkSweep(b *testing.B) {
	l := newLoader(b, Options{})
	l.s.janitor.stop()
	l.s.janitor.ctx = context.Background()
	const versions = 10
	rng := rand.New(rand.NewPCG(1, 1))
	keys := (b.N + versions - 1) / versions
	for range versions + 1 {
		var ops []*command.Op
		for _, key := range rng.Perm(keys) {
			value := make([]byte, 256)
			for i := 0; i < len(value); i += 8 {
				binary.LittleEndian.PutUint64(value[i:], rng.Uint64())
			}
			if ops = append(ops, &command.Op{Kind: command.Set, Key: benchKey(key), Value: value}); len(ops) == benchBatch {
				l.apply(ops)
				ops = nil
			}
		}
		if len(ops) > 0 {
			l.apply(ops)
		}
	}
	l.apply([]*command.Op{{Kind: command.Compact, Revision: uint64(l.s.State().Revision)}})
	b.ResetTimer()
	if err := removeSegments(b.Context(), l.s.eng.Load()); err != nil {
		b.Fatal(err)
	}
}
