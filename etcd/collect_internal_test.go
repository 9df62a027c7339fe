package etcd

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
)

// shuffledItems returns items whose sort targets all differ, and a scanner for them that ignores
// its options.
func shuffledItems(n int) ([]replkv.Item, scanner) {
	items := make([]replkv.Item, n)
	for i, rank := range rand.New(rand.NewPCG(1, 0)).Perm(n) {
		items[i] = replkv.Item{Key: fmt.Sprintf("%06d", i), Value: fmt.Append(nil, rank), ModRevision: replkv.Revision(1 + rank)}
	}
	return items, func(r replkv.Range, _ ...replkv.ScanOption) iter.Seq2[replkv.Item, error] {
		return func(yield func(replkv.Item, error) bool) {
			for _, item := range items {
				if r.Contains(item.Key) && !yield(item, nil) {
					return
				}
			}
		}
	}
}

func TestCollectorKeepsOnlyTheBestItems(t *testing.T) {
	const n = 100_000
	all, scan := shuffledItems(n)
	for _, r := range []*pb.RangeRequest{
		{SortOrder: pb.RangeRequest_DESCEND},
		{SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD, MaxModRevision: n - 100},
		{SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_VALUE},
		{MinModRevision: 100},
	} {
		r.Key = []byte("0")
		r.RangeEnd = []byte("1")
		r.Limit = 3
		c := &collector{limit: math.MaxInt64}
		if kept, _, err := c.collect(newQuery(scan, r)); len(kept) > n/3 || err != nil {
			t.Errorf("%v keeps %d items: %v", r, len(kept), err)
		}
		got, err := c.serve(scan, r, nil)
		if want := rangeResponse(r, 0, slices.Clone(all), n); err != nil || !proto.Equal(got, want) {
			t.Errorf("%v: got %v and %v, want %v", r, got, err, want)
		}
	}
}

func TestCollectorRefusesOnlyWhatDoesNotFit(t *testing.T) {
	all, scan := shuffledItems(1000)
	var size int64
	for _, item := range all {
		size += itemBytes(item)
	}
	for _, limit := range []int64{size / 2, size - 1, size} {
		c := &collector{limit: limit}
		if _, err := c.serve(scan, &pb.RangeRequest{Key: []byte("0"), RangeEnd: []byte("1")}, nil); (err == nil) != (limit == size) {
			t.Errorf("%d bytes with a limit of %d: %v", size, limit, err)
		}
	}
}

func TestCollectorReadsSmallValuesWithTheirKeys(t *testing.T) {
	all, scan := shuffledItems(1000)
	all[999].Value = nil
	scans := 0
	counted := func(r replkv.Range, opts ...replkv.ScanOption) iter.Seq2[replkv.Item, error] {
		scans++
		return scan(r, opts...)
	}
	r := &pb.RangeRequest{Key: []byte("0"), RangeEnd: []byte("1"), Limit: 500, SortOrder: pb.RangeRequest_DESCEND}
	got, err := (&collector{limit: math.MaxInt64}).serve(counted, r, nil)
	if err != nil || !proto.Equal(got, rangeResponse(r, 0, slices.Clone(all), 1000)) || scans != 1 {
		t.Errorf("got %.100v and %v after %d scans, want 1 scan", got.String(), err, scans)
	}
	// Large values that are not returned neither count, nor hide the values after them.
	for i := range 400 {
		all[i].Value = make([]byte, 100_000)
	}
	got, err = (&collector{limit: 50_000}).serve(scan, r, nil)
	if err != nil || !proto.Equal(got, rangeResponse(r, 0, slices.Clone(all), 1000)) {
		t.Errorf("after large values: got %.100v and %v", got.String(), err)
	}
}
