package index

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file estimates how much of a segment is garbage. It picks random bytes of the segment, and
// checks whether the changes that they belong to are obsolete.

// samplesPerSegment is how many random bytes of a segment are checked to estimate its garbage. The
// error is then about 3% of the segment's size, whatever that size is.
const samplesPerSegment = 256

// measure estimates by sampling how many bytes of the segment p are obsolete, and records the
// result in the segment. It reads no values.
func (x *Index) measure(ctx context.Context, p *piece, watermark uint64) error {
	found, measure := p.segment, x.measureRuns
	if !p.moved {
		measure = x.measureUnmoved
	}
	dead, err := measure(newPacer(ctx), p, &found, watermark)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	s := &x.mu.segments[x.mu.segments.at(p.first)]
	s.bytes, s.largest = found.bytes, found.largest
	s.measured = measurement{gone: s.gone, bytes: int64(float64(s.size()) * dead)}
	return nil
}

// measureUnmoved returns the fraction of obsolete bytes in a segment that is in revision order, and
// recounts its changes in found. It divides the segment into equal parts, and samples one random
// byte in each.
func (x *Index) measureUnmoved(pace *pacer, p *piece, found *segment, watermark uint64) (_ float64, err error) {
	sizeOf := func(k []byte, it *pebble.Iterator) int {
		value := it.LazyValue()
		return len(k) - row.NumberKeyLen + value.Len()
	}
	lower, upper := p.bounds()
	*found = segment{}
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		found.add(sizeOf(k, it))
	}
	if err != nil {
		return 0, err
	}
	// Use random offsets, because evenly spaced bytes could all hit the same kind of change.
	rng, stride := rand.New(rand.NewPCG(p.first, uint64(p.gone))), float64(found.size())/samplesPerSegment
	var taken, dead int
	next := rng.Float64() * stride
	passed := 0.0
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		before := taken
		for passed += float64(sizeOf(k, it) + rowBytes); taken < samplesPerSegment && next < passed; {
			taken++
			next = (float64(taken) + rng.Float64()) * stride
		}
		if taken == before {
			continue
		}
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return 0, err
		}
		obsolete, err := x.isObsolete(rev, key, watermark)
		if err = errors.Join(err, pace.rest()); err != nil {
			return 0, err
		}
		if obsolete {
			dead += taken - before
		}
	}
	return float64(dead) / samplesPerSegment, err
}

// sampleRow decides whether a change is one of the samples from which its sorted run's garbage is
// later estimated, and returns the row that records the sample. A run can be too large to read, so
// its samples are chosen while it is written. total is the run's expected size.
func sampleRow(run row.RunID, total int64, rev uint64, key []byte, size int) (_ keyRow, chosen bool) {
	stride, weight := uint64(total/samplesPerSegment), uint64(size+rowBytes)
	if draw, _ := bits.Mul64((filterHash(key)+rev)*0x9e3779b97f4a7c15, stride); draw >= weight {
		return keyRow{}, false
	}
	return keyRow{run.SampleKey(key), binary.AppendUvarint(binary.AppendUvarint(nil, rev), max(stride, weight))}, true
}

// measureRuns returns the fraction of obsolete bytes in a segment that has been moved into sorted
// runs, from the samples stored with them.
func (x *Index) measureRuns(pace *pacer, p *piece, _ *segment, watermark uint64) (_ float64, err error) {
	all, dead := 0.0, 0.0
	for _, run := range x.layout.Load().Within(p.first, p.next) {
		lower, upper := run.ID.SampleBounds()
		for k, b := range row.All(x.db, lower, upper, &err) {
			r := row.Reader{Rest: b}
			rev, weight := r.Uvarint(), float64(r.Uvarint())
			if r.Short {
				return 0, fmt.Errorf("%w: invalid sample row %x", kv.ErrCorrupt, b)
			}
			obsolete, err := x.isObsolete(rev, k[len(lower):], watermark)
			if err = errors.Join(err, pace.rest()); err != nil {
				return 0, err
			}
			all += weight
			if obsolete {
				dead += weight
			}
		}
		if err != nil {
			return 0, err
		}
	}
	if all == 0 {
		return float64(p.gone) / float64(p.changes), nil
	}
	return dead / all, nil
}
