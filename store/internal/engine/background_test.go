package engine

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// eagerDB is a database that wants to run two compactions.
type eagerDB struct{ pebble.DBForCompaction }

func (eagerDB) GetAllowedWithoutPermission() int { return 2 }

func compactionOf(table pebble.TableNum, err error) pebble.CompactionInfo {
	input := pebble.LevelInfo{Tables: []pebble.TableInfo{{FileNum: table}}}
	return pebble.CompactionInfo{Input: []pebble.LevelInfo{input}, Err: err}
}

func TestCompactionsTakeTurnsInTheReserve(t *testing.T) {
	work := newBackground(nil, func(string, error) {})
	db := heldDB{eagerDB{}, work}
	check := func(when string, want int) {
		t.Helper()
		if got := db.GetAllowedWithoutPermission(); got != want {
			t.Errorf("%s, %d compactions are allowed, want %d", when, got, want)
		}
	}
	check("with plenty of space", 2)
	work.inReserve.Store(true)
	check("in the reserve", 1)
	work.compacted(compactionOf(7, ErrNoSpace))
	work.compacted(compactionOf(8, nil))
	check("while one compaction fails", 2)
	work.compacted(compactionOf(7, nil))
	check("after it has succeeded", 1)
}
