package raftlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestTailDropsOldRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := tail{limit: DefaultCacheBytes}
		for i := uint64(1); i <= 3600; i++ {
			cache.add([]raft.Log{{Index: i, Data: []byte{byte(i)}}})
			time.Sleep(time.Second)
			if n := uint64(cache.len()); n < min(i, 60) || n > 120 {
				t.Fatalf("after %d s with a row each, the cache has %d rows, want those of one to two minutes", i, n)
			}
			if row := new(raft.Log); !cache.get(i, row) || len(row.Data) != 1 || row.Data[0] != byte(i) {
				t.Fatalf("row %d is %v", i, row)
			}
		}
	})
}
