package raftlog

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/disk"
)

// TestTrimKeeps has 40 entries, each in its own file.
func TestTrimKeeps(t *testing.T) {
	for name, c := range map[string]struct {
		keep, durable, pinned, want uint64
		tail                        int64
	}{
		"the last entry":         {keep: 99, durable: 99, want: 40},
		"what is asked for":      {keep: 20, durable: 40, want: 20},
		"what is not durable":    {keep: 40, durable: 15, want: 15},
		"what is pinned":         {keep: 40, durable: 40, pinned: 12, want: 12},
		"the tail":               {keep: 40, durable: 40, tail: 4500, want: 36},
		"all for a new peer":     {keep: 0, durable: 40, want: 1},
		"all for an empty state": {keep: 40, durable: 0, want: 1},
	} {
		fs := disk.NewMem()
		l, err := Open("log", Options{FS: fs, SegmentBytes: 500})
		if err != nil {
			t.Fatal(err)
		}
		g := NewGuard(l, GuardOptions{})
		for i := range uint64(40) {
			if err := g.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 900)}); err != nil {
				t.Fatal(err)
			}
		}
		if c.pinned > 0 {
			g.Pin(c.pinned)
		}
		first, err := g.Trim(c.keep, c.tail, func() (uint64, error) { return c.durable, nil })
		if err != nil || first != c.want {
			t.Errorf("%s: the log begins at %d, want %d: %v", name, first, c.want, err)
		}
		if names, _ := fs.List("log"); strings.Contains(strings.Join(names, " "), sparePrefix) || len(names) != 1+41-int(first) {
			t.Errorf("%s: the files are %v", name, names)
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}
}
