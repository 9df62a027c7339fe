package workload

import (
	"testing"

	"github.com/replkv/replkv"
)

// TestPreviousWithMissingRevisions checks that Prev is only validated up to the first revision that
// is missing from the reference.
func TestPreviousWithMissingRevisions(t *testing.T) {
	put := func(key string, rev, version int) replkv.Event {
		return replkv.Event{Kind: replkv.EventPut, Item: replkv.Item{Key: key, CreateRevision: 2, ModRevision: replkv.Revision(rev), Version: int64(version)}}
	}
	second, third, wrong := put("a", 3, 2), put("a", 4, 3), put("a", 3, 2)
	second.Prev, third.Prev, wrong.Prev = &replkv.Item{Key: "a", CreateRevision: 2, ModRevision: 2, Version: 1}, &second.Item, &third.Item
	told := func(events ...replkv.Event) *span {
		s := &span{after: 1}
		for _, e := range events {
			s.changes = append(s.changes, replkv.Change{Revision: e.Item.ModRevision, Events: []replkv.Event{e}})
		}
		return s
	}
	r := &record{in: replkv.All(), previous: true}
	gap := reference{start: 1, events: map[replkv.Revision][]replkv.Event{2: {put("a", 2, 1)}, 4: {third}}}
	if err := r.previousItems(told(put("a", 2, 1), second, third), gap); err != nil {
		t.Error(err)
	}
	if err := r.previousItems(told(put("a", 2, 1), wrong), gap); err == nil {
		t.Error("a wrong previous version was not detected")
	}
}
