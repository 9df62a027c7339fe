package main

// Apply must have the same result on every member, regardless of what that member has in memory.
var ofApply = []mutant{
	{
		name: "a read error is mistaken for the end of a range",
		file: "store/internal/row/iterate.go",
		old:  "*err = AsCorrupt(it.Error())",
		new:  "*err = nil",
		by:   trial{pkg: "store", run: "^TestApplyReadFails$", why: `apply had a different effect without an error`},
	},
	{
		name: "the age of history is measured only by wall clocks",
		file: "internal/upkeep/compactor/compactor.go",
		old:  "return min(max(rev, old), young), err",
		new:  "return max(rev, min(old, young)*0), err",
		by:   trial{pkg: "tests/cluster", run: "^TestHistoryAgeByWrongClocks$", why: `after write \d+: compacted`},
	},
	{
		name: "apply depends on map iteration order",
		file: "store/overlay.go",
		old:  "slices.Sort(o.sorted)",
		new:  "o.sorted = o.sorted[:0]\nfor key := range o.byKey {\no.sorted = append(o.sorted, key)\n}",
		by:   trial{pkg: "store", run: "^TestGrouping$|^TestMetamorphic$", why: `entry \d+ batch \d+:|states differ`},
	},
	{
		name: "apply depends on where Pebble batches end",
		file: "store/txn.go",
		old:  "changes++\n\t\t\tbytes += len(x.Key)",
		new:  "bytes += 0 * len(x.Key)",
		by:   trial{pkg: "store", run: "^TestUnchangedIndependentOfBatches$", why: `entries at a time: \d+ comparisons hold`},
	},
	{
		name: "apply depends on which values are cached",
		file: "store/write.go",
		old:  "if !before.Live() {\n\t\treturn res, nil // deleting",
		new:  "if !before.Live() || a.src.Value(op.Key, before.Mod) == nil && before.Mod%3 == 0 {\n\t\treturn res, nil // deleting",
		by:   trial{pkg: "store", run: "^TestGrouping$|^TestMetamorphic$", why: `entry \d+ batch \d+:|states differ`},
	},
	{
		name: "a slow reader caches an outdated version",
		file: "store/internal/index/index.go",
		old:  "x.mu.rotations > rotations+1:",
		new:  "x.mu.rotations > rotations+1000:",
		by:   trial{pkg: "store", run: "^TestLateReader$", why: `a late reader`},
	},
	{
		name: "a gap hides a key that was created in it",
		file: "store/internal/index/index.go",
		old:  "\t\tx.mu.gaps.divide(c.Key)\n",
		new:  "",
		by:   trial{pkg: "store", run: "^TestViewsOverGaps$", why: `at revision \d+: got|deleted \d+ keys, want`},
	},
	{
		name: "a cached range misses a new key",
		file: "store/internal/index/memory.go",
		old:  "if c.First() || !c.Live() {",
		new:  "if !c.Live() {",
		by:   trial{pkg: "store", run: "^TestCachedScansMatchTheDisk$", why: `the memory has`},
	},
	{
		name: "a cached range answers for a revision before a deletion",
		file: "store/internal/index/ranges.go",
		old:  "\t\tc.since = change.Mod\n",
		new:  "",
		by:   trial{pkg: "store", run: "^TestCachedScansMatchTheDisk$", why: `the memory has`},
	},
	{
		name: "a cached range misses a key that was created during its scan",
		file: "store/internal/index/fill.go",
		old:  "for b := f.births; b != nil;",
		new:  "for b := m.births; b != nil;",
		by:   trial{pkg: "store", run: "^TestPageIsCachedAfterLaterWrites$", why: `the memory has`},
	},
	{
		name: "a view loses the history that it needs",
		file: "store/internal/index/hold.go",
		old:  "if v.oldest < compacted {",
		new:  "if v.oldest < 0*compacted {",
		by:   trial{pkg: "store", run: "^TestViewsOverGaps$", why: `at revision \d+: got`},
	},
	{
		name: "the filter lacks keys that are created after a survey",
		file: "store/internal/index/filter.go",
		old:  "\tc.filter.add(hash)\n",
		new:  "",
		by:   trial{pkg: "store", run: "^TestViewsOverGaps$|^TestMetamorphic$", why: `at revision \d+: got|Get\(|batch \d+:|deleted \d+ keys, want`},
	},
	{
		name: "a cached value outlives its version",
		file: "store/internal/index/memory.go",
		old:  "\tbinary.LittleEndian.PutUint32(r[16:], uint32(len(value)))\n\tr.setFlags(r.flags() &^ recordValued)\n",
		new:  "",
		by:   trial{pkg: "store", run: "^TestReadsNeverGoBack$|^TestMetamorphic$", why: `was applied|Get\(`},
	},
	{
		name: "a key's version does not restart at 1 after a deletion",
		file: "store/internal/row/version.go",
		old:  "n.Number = 1",
		new:  "n.Number = 1+v.Mod/max(v.Mod, 1)",
		by:   trial{why: `want created at|not linearizable`},
	},
}

// Removing old history must not delete anything that is still needed.
var ofTheSweep = []mutant{
	{
		name: "a deletion is counted as gone twice",
		file: "store/internal/index/segment.go",
		old:  "if v.Prev != 0 && !v.First() {",
		new:  "if v.Prev != 0 {",
		by:   trial{pkg: "store", run: "^TestMetamorphic$", why: `changes to keep|missing|Get\(|Scan\(|index out of range`},
	},
	{
		name: "a segment is settled before it has been compacted",
		file: "store/internal/index/segment.go",
		old:  "if !l[i].settled {\n\t\t\treturn l[i].first, true",
		new:  "if !l[i+1].settled && i+2 < len(l) {\n\t\t\treturn l[i+1].first, true\n\t\t}\n\t\tif !l[i].settled {\n\t\t\treturn l[i].first, true",
		by:   trial{pkg: "store", run: "^TestMetamorphic$", why: `changes to keep|missing|Get\(|Scan\(`},
	},
	{
		name: "the row of a key that was deleted and set again is removed",
		file: "store/internal/index/history.go",
		old:  "if err == nil && v.Mod == rev {",
		new:  "if err == nil && v.Mod >= rev {",
		by:   trial{pkg: "store", run: "^TestMetamorphic$", why: `Get\(|Scan\(|batch \d+:`},
	},
	{
		name: "a read at an old revision does not look past a later deletion",
		file: "store/internal/row/lookup.go",
		old:  "if to == 0 || (to <= rev && v.First()) {",
		new:  "if to == 0 || v.First() {",
		by:   trial{pkg: "store", run: "^TestMetamorphic$", why: `Get\(|Scan\(`},
	},
}
