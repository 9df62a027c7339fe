package kv

import (
	"fmt"
	"strings"
	"testing"
)

// sameRecords is a txReader in which each key has this value.
type sameRecords struct {
	txReader
	value string
}

func (r sameRecords) Get(key string) (Item, error) {
	return Item{Key: key, Value: []byte(r.value), ModRevision: 1}, nil
}

// memoCheck returns a check of n indexes that count their calls. A record is its number of values.
func memoCheck(n int, calls *int) (*indexCheck[int], boundIndex[int]) {
	table := IndexedTable[int]{Prefix: "t/"}
	var indexes []enlisted[int]
	for i := range n {
		x := Index[int]{Name: fmt.Sprint("x", i)}
		x.Values = func(values int) []string {
			*calls++
			return make([]string, values)
		}
		indexes = append(indexes, enlisted[int]{boundIndex: table.bind(x)})
	}
	return &indexCheck[int]{table: table, memo: newValueMemo(indexes)}, indexes[0].boundIndex
}

func TestSmallRecordsLeaveSpaceInTheMemo(t *testing.T) {
	calls := 0
	c, x := memoCheck(memoRows, &calls)
	long := strings.Repeat("k", 1000)
	for i := range memoBytes / len(long) {
		c.has(sameRecords{value: "1"}, x, fmt.Sprint(long, i), "")
	}
	calls = 0
	for range 500 {
		if has, _, err := c.has(sameRecords{value: "500"}, x, "large", ""); !has {
			t.Fatalf("the record lacks its value: %v", err)
		}
	}
	if calls > 2*memoRows {
		t.Errorf("the rows of one record took %d calls of Values", calls)
	}
}

func TestRowOfASmallRecordNeedsOnlyItsOwnIndex(t *testing.T) {
	calls := 0
	c, x := memoCheck(memoRows-1, &calls)
	if has, _, err := c.has(sameRecords{value: "1"}, x, "small", ""); !has || calls != 1 {
		t.Errorf("got %v and %v after %d calls of Values, want 1 call", has, err, calls)
	}
}
