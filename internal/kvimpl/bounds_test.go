package kvimpl

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestCutKeepsTheKeys(t *testing.T) {
	stem := strings.Repeat("m", MaxKeyBytes-1)
	keys := []string{"a", stem, stem + "\x00", stem + "l", stem + "m", stem + "n", stem + "\xff", "z"}
	var ranges []kv.Range
	ends := []string{"", "m", "m\x00", "mm", "m\x00\x00", "mmm", "m\xff\xff", "\xff\xff\xff", "nnnn"}
	for _, from := range ends {
		ranges = append(ranges, kv.Key(stem+from), kv.Prefix(stem+from), kv.From(stem+from), kv.Between("", stem+from))
		for _, to := range ends {
			ranges = append(ranges, kv.Between(stem+from, stem+to))
		}
	}
	for i, r := range ranges {
		short := CutRange(r)
		if r.Validate() != nil {
			if short != r {
				t.Errorf("the invalid range %d has changed", i)
			}
			continue
		}
		if from, to, _ := short.Bounds(); max(len(from), len(to)) > MaxKeyBytes+1 || short.Validate() != nil {
			t.Errorf("range %d is invalid, or has bounds of %d and %d bytes", i, len(from), len(to))
		}
		for j, key := range keys {
			if short.Contains(key) != r.Contains(key) {
				t.Errorf("range %d contains key %d: %v, want %v", i, j, short.Contains(key), r.Contains(key))
			}
		}
	}
}
