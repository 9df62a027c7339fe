package etcd

import (
	"context"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
)

// This file reads the items of a response, so that the memory follows the size of the response, and
// not that of its ranges.

const (
	// itemFraming is the least that an item takes in a response beside its key and value.
	itemFraming = 10
	// itemMemory is about what a collected item takes beside its size in the response.
	itemMemory = 128
	// trimBytes is how much memory items may take before those that cannot be returned are dropped.
	// A smaller range is sorted in one piece, so its equal items have the same order as in etcd.
	trimBytes = 4 << 20
	// A query with valuesLater reads values with their keys until it has read earlyBytes, and
	// scanBytes for each item that it may return. Reading scanBytes costs about as much as the Scan
	// for a single value.
	earlyBytes = 1 << 20
	scanBytes  = 2 << 10
)

func itemBytes(item replkv.Item) int64 { return int64(len(item.Key) + len(item.Value) + itemFraming) }

// A collector reads the items of one response. It fails as soon as that is too large to be sent.
type collector struct {
	limit int64 // of the response
	used  int64 // by the ranges so far
}

func (s *server) newCollector(ctx context.Context) *collector {
	return &collector{limit: s.store.MaxResponseBytes(ctx)}
}

// fits returns an error unless the response has space for size more bytes.
func (c *collector) fits(size int64) error {
	if size > c.limit-c.used {
		return status.Errorf(codes.ResourceExhausted, "the response needs more than the %d bytes that the server sends at most: request less at a time", c.limit)
	}
	return nil
}

// serve returns the response to r, without a revision. countAfter counts the keys of r after a key.
func (c *collector) serve(scan scanner, r *pb.RangeRequest, countAfter func(key string) (int64, error)) (*pb.RangeResponse, error) {
	if r.CountOnly {
		count, err := scan.count(keyRange(r.Key, r.RangeEnd))
		return rangeResponse(r, 0, nil, count), err
	}
	return c.respond(newQuery(scan, r), countAfter)
}

// respond is like serve, for a request that returns items. Only a query with a limit needs countAfter.
func (c *collector) respond(q query, countAfter func(key string) (int64, error)) (*pb.RangeResponse, error) {
	items, count, err := c.collect(q)
	if err != nil {
		return nil, err
	}
	if q.fetch > 0 && len(items) == q.fetch {
		rest, err := countAfter(items[q.fetch-1].Key)
		if err != nil {
			return nil, err
		}
		count += rest
	}
	resp := rangeResponse(q.RangeRequest, 0, items, count)
	for _, kv := range resp.Kvs {
		if q.valuesLater && kv.Value == nil {
			if kv.Value, err = q.scan.value(string(kv.Key)); err != nil {
				return nil, err
			}
		}
		c.used += int64(len(kv.Key) + len(kv.Value) + itemFraming)
		if err := c.fits(0); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// query is the way in which a range request is read.
type query struct {
	*pb.RangeRequest
	scan  scanner
	keys  replkv.Range
	fetch int // see fetchLimit
	// keep is how many items rangeResponse needs, or 0 for all. It is one more than the limit, which
	// shows whether there are more.
	keep int
	// valuesLater is true if the items are chosen from the whole range, but not by their values.
	// A nil value is then read once its item has been chosen.
	valuesLater bool
}

func newQuery(scan scanner, r *pb.RangeRequest) query {
	q := query{
		RangeRequest: r,
		scan:         scan,
		keys:         keyRange(r.Key, r.RangeEnd),
		fetch:        fetchLimit(r),
		keep:         limitPlusOne(r),
	}
	q.valuesLater = q.fetch == 0 && q.keep > 0 && !r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE
	return q
}

// items yields the items in r. With valuesLater, it stops reading values after valueBytes.
func (q query) items(r replkv.Range, valueBytes int64) iter.Seq2[replkv.Item, error] {
	if fetchKeysOnly(q.RangeRequest) {
		return q.scan(r, replkv.Limit(q.fetch), replkv.KeysOnly())
	}
	if !q.valuesLater {
		return q.scan(r, replkv.Limit(q.fetch))
	}
	return func(yield func(replkv.Item, error) bool) {
		for item, err := range q.scan(r) {
			if item.Value == nil {
				item.Value = []byte{}
			}
			if !yield(item, err) || err != nil {
				return
			}
			if valueBytes -= int64(len(item.Value)); valueBytes < 0 {
				r = r.After(item.Key)
				break
			}
		}
		if valueBytes >= 0 {
			return
		}
		for item, err := range q.scan(r, replkv.KeysOnly()) {
			item.Value = nil
			if !yield(item, err) {
				return
			}
		}
	}
}

// size returns what an item counts while the items are chosen. With valuesLater, the large value of
// an item that is dropped later must not make the response seem too large.
func (q query) size(item replkv.Item) int64 {
	if q.valuesLater {
		item.Value = nil
	}
	return itemBytes(item)
}

// collect returns at least the items that belong in the response, and how many keys it has passed.
func (c *collector) collect(q query) (items []replkv.Item, count int64, err error) {
	var size int64 // of items
	trimAt := int64(trimBytes)
	measured := false
	for item, err := range q.items(q.keys, min(earlyBytes+int64(q.keep)*scanBytes, c.limit/2)) {
		if err != nil {
			return nil, 0, err
		}
		count++
		if !passesFilters(q.RangeRequest, item) {
			continue
		}
		memory := size + int64(len(items))*itemMemory
		switch full := q.keep > 0 && len(items) >= q.keep; {
		case full && memory > trimAt:
			items, size = q.best(items)
			trimAt = trimBytes + 2*(size+int64(len(items))*itemMemory)
			err = c.fits(size - q.size(items[q.keep-1]))
		case !full && !measured && memory > c.limit/2:
			measured = true
			err = c.measure(q, item.Key, len(items), size)
		case !full:
			err = c.fits(size)
		}
		if err != nil {
			return nil, 0, err
		}
		items = append(items, item)
		size += q.size(item)
	}
	return items, count, nil
}

// best returns the first q.keep items in the order of the response, and their size.
func (q query) best(items []replkv.Item) (best []replkv.Item, size int64) {
	slices.SortStableFunc(items, itemOrder(q.RangeRequest))
	best = slices.Delete(items, q.keep, len(items))
	for _, item := range best {
		size += q.size(item)
	}
	return best, size
}

// measure returns an error if collect would, but keeps no items. collect has n items of this size,
// and goes on at the key next. Small items take many times their size in memory.
func (c *collector) measure(q query, next string, n int, size int64) error {
	rest := replkv.From(next)
	if _, to, open := q.keys.Bounds(); !open {
		rest = replkv.Between(next, to)
	}
	for item, err := range q.items(rest, 0) {
		if err != nil {
			return err
		}
		if !passesFilters(q.RangeRequest, item) {
			continue
		}
		if n++; n == q.keep {
			break
		}
		size += q.size(item)
		if err := c.fits(size); err != nil {
			return err
		}
	}
	return nil
}
