package collection

import (
	"math/rand/v2"
	"testing"
)

// TestTable compares a table with a map, while both grow beyond several chunks and shrink to
// nothing.
func TestTable(t *testing.T) {
	var table Table[int64, int]
	want, random := map[int64]int{}, rand.New(rand.NewPCG(1, 2))
	for step := 0; step < 40_000 || len(want) > 0; step++ {
		key := random.Int64N(20_000) << 20
		i, found := table.Find(key)
		if _, there := want[key]; found != there || table.Len() != len(want) {
			t.Fatalf("step %d: found %v, want %v; %d rows, want %d", step, found, there, table.Len(), len(want))
		}
		if found {
			if k, v := table.At(i); k != key || *v != want[key] {
				t.Fatalf("step %d: key %d has the row %d=%d", step, key, k, *v)
			}
			table.Swap(i, random.IntN(table.Len()))
		}
		if step < 40_000 && random.IntN(5) > 0 {
			table.Set(key, step)
			want[key] = step
		} else if table.Len() > 0 {
			i = random.IntN(table.Len())
			key, _ = table.At(i)
			table.Remove(i)
			delete(want, key)
		}
	}
	slots := 0
	for _, s := range table.shards {
		slots += len(s.slots)
	}
	if len(table.chunks) > 2 || slots > tableShards*small {
		t.Errorf("an empty table has %d chunks and %d slots", len(table.chunks), slots)
	}
}
