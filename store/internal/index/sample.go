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

// This file finds out how much of a segment is garbage, by looking up the changes that some of its bytes belong to.

// samples is how many bytes of a segment are examined. The error is then about 3% of the segment's size,
// whatever that is.
const samples = 256

// measure finds out how much of p is garbage. It reads no values.
func (x *Index) measure(ctx context.Context, p *piece, edge uint64) error {
	found, measure := p.segment, x.measureRuns
	if !p.moved {
		measure = x.measureInPlace
	}
	dead, err := measure(newPacer(ctx), p, &found, edge)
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

// measureInPlace returns the part of p that is garbage, and counts its changes in found. It picks a byte in each of several
// equal parts.
func (x *Index) measureInPlace(pace *pacer, p *piece, found *segment, edge uint64) (_ float64, err error) {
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
	// Evenly spaced bytes could all hit the same kind of change.
	rng, stride := rand.New(rand.NewPCG(p.first, uint64(p.gone))), float64(found.size())/samples
	taken, dead, next, passed := 0, 0, rng.Float64()*stride, 0.0
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		before := taken
		for passed += float64(sizeOf(k, it) + rowBytes); taken < samples && next < passed; {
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
		gone, err := x.isGone(rev, key, edge)
		if err = errors.Join(err, pace.rest()); err != nil {
			return 0, err
		}
		if gone {
			dead += taken - before
		}
	}
	return float64(dead) / samples, err
}

// sampleRow returns the row that makes a change a sample of its run, if it is chosen. A run can be too large to read,
// so its samples are chosen while it is written. total is about the size that it will have.
func sampleRow(run row.RunID, total int64, rev uint64, key []byte, size int) (_ keyRow, chosen bool) {
	stride, weight := uint64(total/samples), uint64(size+rowBytes)
	if draw, _ := bits.Mul64((filterHash(key)+rev)*0x9e3779b97f4a7c15, stride); draw >= weight {
		return keyRow{}, false
	}
	return keyRow{run.SampleKey(key), binary.AppendUvarint(binary.AppendUvarint(nil, rev), max(stride, weight))}, true
}

// measureRuns returns the part of a moved piece that is garbage.
func (x *Index) measureRuns(pace *pacer, p *piece, _ *segment, edge uint64) (_ float64, err error) {
	all, dead := 0.0, 0.0
	for _, run := range x.layout.Load().Within(p.first, p.next) {
		lower, upper := run.ID.SampleBounds()
		for k, b := range row.All(x.db, lower, upper, &err) {
			r := row.Reader{Rest: b}
			rev, weight := r.Uvarint(), float64(r.Uvarint())
			if r.Short {
				return 0, fmt.Errorf("%w: invalid sample row %x", kv.ErrCorrupt, b)
			}
			gone, err := x.isGone(rev, k[len(lower):], edge)
			if err = errors.Join(err, pace.rest()); err != nil {
				return 0, err
			}
			if all += weight; gone {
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
