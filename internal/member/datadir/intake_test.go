package datadir

import (
	"testing"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/store/disk"
)

func TestLacks(t *testing.T) {
	const mib = 1 << 20
	room := func(bytes, inodes int64) Space {
		return Space{Supply{Limit: disk.Limit{Resource: disk.Bytes, Free: bytes, Total: 100 << 30}, Ballast: 128 * mib},
			Supply{Limit: disk.Limit{Resource: disk.Inodes, Free: inodes, Total: 1000}, Ballast: 32}}
	}
	for name, c := range map[string]struct {
		room    Space
		grade   condition.Grade
		fetched bool
		offer   offer
		want    disk.Resource
	}{
		"fits exactly":            {room(129*mib, 32), condition.Unusable, false, offer{bytes: mib}, ""},
		"a large entry":           {room(129*mib, 32), condition.Unusable, false, offer{bytes: mib + 1}, disk.Bytes},
		"outvoted":                {room(127*mib, 32), condition.Outvoted, false, offer{}, disk.Bytes},
		"inodes":                  {room(129*mib, 31), condition.Unusable, false, offer{}, disk.Inodes},
		"needs no repair":         {room(0, 0), condition.DiskFull, false, offer{bytes: mib}, ""},
		"unknown space":           {Space{}, condition.Unusable, false, offer{bytes: mib}, ""},
		"a fetched state waits":   {room(17*mib, 16), condition.Unusable, true, offer{bytes: mib}, ""},
		"the margin stays":        {room(16*mib, 16), condition.Unusable, true, offer{bytes: mib}, disk.Bytes},
		"damaged":                 {room(17*mib, 16), condition.Damaged, false, offer{bytes: mib}, ""},
		"damaged, at the margin":  {room(16*mib, 16), condition.Damaged, false, offer{bytes: mib}, disk.Bytes},
		"a snapshot":              {room(116*mib, 32), condition.Unusable, false, offer{100 * mib, true}, ""},
		"a snapshot is too large": {room(115*mib, 32), condition.Unusable, false, offer{100 * mib, true}, disk.Bytes},
	} {
		if got := c.room.lacks(c.grade, c.fetched, c.offer); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
