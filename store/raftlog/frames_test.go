package raftlog_test

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/raftlog"
)

func TestReusedFramesKeepEntriesIntact(t *testing.T) {
	o := raftlog.Options{FS: vfs.NewMem(), CacheBytes: 64 << 20, KeepData: true}
	l := open(t, "log", o)
	var data [][]byte
	for i, size := range []int{100_000, 10, 0, 4 << 20, 100_000, 99_999} {
		data = append(data, bytes.Repeat([]byte{byte(i + 1)}, size))
		if err := l.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data[i]}); err != nil {
			t.Fatal(err)
		}
	}
	for _, cached := range []bool{true, false} {
		for i, want := range data {
			var got raft.Log
			if err := l.GetLog(uint64(i+1), &got); err != nil || !bytes.Equal(got.Data, want) {
				t.Fatalf("cached: %v: entry %d differs: %v", cached, i+1, err)
			}
			if len(want) == 0 && got.Data != nil {
				t.Errorf("cached: %v: empty Data is not nil", cached)
			}
			if cached && len(want) > 0 && &got.Data[0] != &want[0] {
				t.Errorf("the cache has a copy of entry %d", i+1)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = open(t, "log", o)
	}
}
