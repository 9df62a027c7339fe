package index

import (
	"strings"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	for name, c := range map[string]struct {
		room       Space
		tidy, free int64
		why        string
	}{
		"enough space":             {Space{Quota: 100, Spare: 400, Free: 800}, 50, 700, "the disk is full"},
		"over the quota":           {Space{Quota: -10, Spare: 400, Free: 800}, 0, 700, "the disk is full"},
		"in the reserve":           {Space{Quota: 100, Spare: -10, Free: 80}, 0, 70, "the disk is full"},
		"a backup, over the quota": {Space{Quota: -10, Spare: 400, Free: 800, Linked: true}, 0, 200, "a backup"},
		"a backup, in the reserve": {Space{Quota: 100, Spare: -10, Free: 80, Linked: true}, 0, 0, "a backup"},
		"a view":                   {Space{Quota: 100, Spare: 400, Free: 800, SnapshotOpen: true}, 0, 50, "a read"},
	} {
		if got := c.room.budget(toTidy); got != c.tidy {
			t.Errorf("%s: it may copy %d bytes to tidy", name, got)
		}
		if err := c.room.mayFree(c.free + 1); c.room.mayFree(c.free) != nil || err == nil || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: it may copy %d bytes to free space, and then says %v", name, c.room.budget(toFree), err)
		}
	}
}

func TestBriefProgramBeginsNoLongMove(t *testing.T) {
	segment := int64((&Options{}).sizes().segmentBytes)
	if (Space{Uptime: 2 * time.Second}).outlasts(segment) || !(Space{Uptime: 20 * time.Second}).outlasts(segment) {
		t.Error("a whole segment must move in the second round, and not in the first")
	}
}
