package engine

import "testing"

func TestMemTablesLeaveSpaceForBlocks(t *testing.T) {
	const mib = 1 << 20
	for _, want := range []struct{ cache, memTable, essential, blocks, borrowed int64 }{
		{cache: 18, memTable: 2, essential: 100, blocks: 5},
		{cache: 32, memTable: 8, essential: 2, blocks: 3, borrowed: 3},
		{cache: 32, memTable: 8, essential: 100, blocks: 8, borrowed: 8},
		{cache: 48, memTable: 8, essential: 100, blocks: 12, borrowed: 4},
		{cache: 54, memTable: 4, essential: 2, blocks: 8},
		{cache: 54, memTable: 4, essential: 100, blocks: 13, borrowed: 5},
		{cache: 1024, memTable: 32, essential: 150, blocks: 151},
	} {
		c := newBlockCache(&Options{CacheBytes: want.cache * mib, MemTableBytes: want.memTable * mib})
		demand := BlockDemand{Essential: want.essential * mib, Useful: want.essential * mib}
		if borrowed := c.fit(demand); borrowed != 0 {
			t.Errorf("%+v: an engine without writes borrows %d bytes", want, borrowed)
		}
		c.noteWritten(1 << 30)
		borrowed := c.fit(demand) / mib
		if blocks := c.size/mib - 2*want.memTable; blocks != want.blocks || borrowed != want.borrowed {
			t.Errorf("%+v: blocks have %d MiB, of which %d are borrowed", want, blocks, borrowed)
		}
		c.Unref()
	}
}
