package consensus

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

func TestDoubted(t *testing.T) {
	followers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	for _, c := range []struct {
		name   string
		passed []bool
		want   []string
	}{
		{"all are well", []bool{true, true, true}, nil},
		{"one is sick", []bool{true, false, true}, []string{"b"}},
		{"two are sick", []bool{false, false, true}, []string{"a", "b"}},
		{"this member is sick", []bool{false, false, false}, nil},
	} {
		if got := doubted(followers, c.passed); !slices.Equal(got, c.want) {
			t.Errorf("%s: doubts %q, want %q", c.name, got, c.want)
		}
	}
}
