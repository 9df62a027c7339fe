package leasekeys

import (
	"fmt"
	"slices"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestManySmallPrefixesCostFewQuestions(t *testing.T) {
	var keys []string
	for i := range 20_000 {
		keys = append(keys, fmt.Sprintf("devices/%05d/online", i))
	}
	questions := 0
	c := Check{
		Op: "KeepAlive",
		Read: func(from string, limit int) ([]string, error) {
			i, _ := slices.BinarySearch(keys, from)
			return keys[i:min(i+limit, len(keys))], nil
		},
		Allows: func(a kv.Access) bool {
			questions++
			prefix, _, _ := a.Ranges[0].Bounds()
			return len(prefix) >= len("devices/00000/")
		},
	}
	remaining, err := c.Remaining(keys[:FirstPage])
	if err != nil || len(remaining) != len(keys) || questions > 50 {
		t.Errorf("%d keys remain after %d questions, want %d after at most 50: %v", len(remaining), questions, len(keys), err)
	}
}
