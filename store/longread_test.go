package store

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

func TestOnlyLongReadsWaitForASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = longReadKeys + 10
		l := memLoader(t, Options{FS: disk.NewMem()})
		l.each(0, keys, func(i int) *command.Op { return &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "k%05d", i)} })
		counts := make(chan int64, 2)
		count := func(r kv.Range) {
			res, err := l.s.ReadTxn(&kv.Txn{Then: []kv.Op{{Kind: kv.OpGet, Range: r, CountOnly: true}}})
			if err != nil {
				t.Error(err)
				return
			}
			counts <- res.Results[0].Count
		}
		for range cap(l.s.longReads) { // other long reads are running
			l.s.longReads <- struct{}{}
		}
		go count(kv.All())
		go count(kv.Prefix("k000"))
		if synctest.Wait(); len(counts) != 1 || <-counts != 100 {
			t.Error("only the short read should have finished")
		}
		<-l.s.longReads
		if n := <-counts; n != keys || len(l.s.longReads) != cap(l.s.longReads)-1 {
			t.Errorf("the long read has counted %d keys, and %d slots are taken", n, len(l.s.longReads))
		}
	})
}
