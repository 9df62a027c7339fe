package autopilot

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestBelongs(t *testing.T) {
	members := []kv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}, {ID: "s", Addr: "s:1", Nonvoter: true}}
	all := ResolvedName{Members: []string{"a", "b", "c", "s"}}
	one := func(id string) ResolvedName { return ResolvedName{Members: []string{id}} }
	for name, c := range map[string]struct {
		names   []string
		listed  bool
		own     ResolvedName
		theirs  []ResolvedName
		belongs bool
	}{
		"the name resolves to it":      {[]string{"app:1"}, true, ResolvedName{HasNewcomer: true}, nil, true},
		"one short name, two meanings": {[]string{"app:1"}, true, all, []ResolvedName{all}, false},
		"not listed by either":         {[]string{"app:1"}, false, all, []ResolvedName{all}, false},
		"a stale record":               {[]string{"staging:1"}, true, all, []ResolvedName{{HasNewcomer: true, Members: []string{"c", "s"}}}, false},
		"only the stale record":        {[]string{"staging:1"}, true, all, []ResolvedName{one("c")}, false},
		"a copy with its own name":     {[]string{"drill:1"}, true, all, []ResolvedName{{HasNewcomer: true, HasUnknown: true}}, false},
		"another name of the cluster":  {[]string{"new:1"}, true, all, []ResolvedName{{HasNewcomer: true, Members: []string{"a", "b"}}}, true},
		"a new name beside the old":    {[]string{"new:1", "app:1"}, true, all, []ResolvedName{{HasNewcomer: true}, all}, true},
		"a longer list of hosts":       {[]string{"ha:1", "hb:1", "hn:1"}, true, all, []ResolvedName{one("a"), one("b"), {HasNewcomer: true}}, true},
		"a member's address":           {[]string{"b:1"}, false, all, nil, true},
		"a member's host":              {[]string{"hb:1"}, false, all, []ResolvedName{one("b")}, true},
		"it looks up no names":         {nil, false, all, nil, true},
	} {
		newcomer := Newcomer{kv.Member{ID: "n", Addr: "n:1"}, AsksToJoin, c.names == nil, c.names, c.listed}
		if got := newcomer.InSameEnvironment([]ResolvedName{c.own}, c.theirs, members); got != c.belongs {
			t.Errorf("%s: InSameEnvironment = %v, want %v", name, got, c.belongs)
		}
	}
}

// TestBelongsWithAMembersID covers a newcomer that has the ID of a voter, and whose name also
// stands for one other voter.
func TestBelongsWithAMembersID(t *testing.T) {
	members := []kv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}}
	named, gone := ResolvedName{Members: []string{"a", "b"}}, ResolvedName{Failed: true}
	for name, c := range map[string]struct {
		how     ArrivalKind
		own     ResolvedName
		belongs bool
	}{
		"an empty replica and a stale record":   {AsksToJoin, named, false},
		"the same, and no name server":          {AsksToJoin, gone, false},
		"a copy and a stale record":             {HasMoved, named, false},
		"a member of a renamed cluster":         {HasMoved, gone, true},
		"a replica that a copy has added":       {AddedByLeader, named, false},
		"a missed rollout, and no name server":  {AddedByLeader, gone, true},
		"a missed rollout, and an empty answer": {AddedByLeader, ResolvedName{}, false},
	} {
		newcomer := Newcomer{Member: kv.Member{ID: "c", Addr: "n:1"}, Arrival: c.how, Names: []string{"other:1"}, SelfResolved: true}
		if got := newcomer.InSameEnvironment([]ResolvedName{c.own}, []ResolvedName{{HasNewcomer: true, Members: []string{"b"}}}, members); got != c.belongs {
			t.Errorf("%s: InSameEnvironment = %v, want %v", name, got, c.belongs)
		}
	}
}
