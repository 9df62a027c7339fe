package datadir

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
)

func TestSingle(t *testing.T) {
	config := func(ids ...string) []byte {
		var members []kv.Member
		for _, id := range ids {
			members = append(members, kv.Member{ID: id, Addr: LocalAddr})
		}
		return raft.EncodeConfiguration(firstConfiguration(members))
	}
	initialMember := record{id: "a", since: 1, settled: true}
	for name, c := range map[string]struct {
		id         record
		state, log []byte
		want       bool
	}{
		"alone":                       {initialMember, config("a"), nil, true},
		"alone again":                 {initialMember, config("a", "b"), config("a"), true},
		"two":                         {initialMember, config("a", "b"), nil, false},
		"a member is only in the log": {initialMember, config("a"), config("a", "b"), false},
		"another one is alone":        {initialMember, config("b"), nil, false},
		"the early log":               {record{id: "a", since: 9, settled: true}, config("a"), nil, false},
		"not confirmed":               {record{id: "a", since: 1}, config("a"), nil, false},
		"entries are lost":            {record{id: "a", since: 1, settled: true, lost: true}, config("a"), nil, false},
	} {
		log, entries := raft.NewInmemStore(), []*raft.Log{{Index: 2}, {Index: 3}}
		if c.log != nil {
			entries[0].Type, entries[0].Data = raft.LogConfiguration, c.log
		}
		log.StoreLogs(entries)
		if r, err := readRoster(c.state, 1, log, 1, 3); err != nil || c.id.single(r) != c.want {
			t.Errorf("%s: want %v for %v: %v", name, c.want, r, err)
		}
	}
}
