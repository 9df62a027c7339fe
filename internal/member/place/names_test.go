package place

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestBelongs(t *testing.T) {
	members := []kv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}, {ID: "s", Addr: "s:1", Nonvoter: true}}
	all := Resolved{Members: []string{"a", "b", "c", "s"}}
	one := func(id string) Resolved { return Resolved{Members: []string{id}} }
	for name, c := range map[string]struct {
		names   []string
		listed  bool
		own     Resolved
		theirs  []Resolved
		belongs bool
	}{
		"the name stands for it":       {[]string{"app:1"}, true, Resolved{Claimant: true}, nil, true},
		"one short name, two meanings": {[]string{"app:1"}, true, all, []Resolved{all}, false},
		"not listed by either":         {[]string{"app:1"}, false, all, []Resolved{all}, false},
		"a stale record":               {[]string{"staging:1"}, true, all, []Resolved{{Claimant: true, Members: []string{"c", "s"}}}, false},
		"only the stale record":        {[]string{"staging:1"}, true, all, []Resolved{one("c")}, false},
		"a copy with its own name":     {[]string{"drill:1"}, true, all, []Resolved{{Claimant: true, Others: true}}, false},
		"another name of the cluster":  {[]string{"new:1"}, true, all, []Resolved{{Claimant: true, Members: []string{"a", "b"}}}, true},
		"a new name beside the old":    {[]string{"new:1", "app:1"}, true, all, []Resolved{{Claimant: true}, all}, true},
		"a longer list of hosts":       {[]string{"ha:1", "hb:1", "hn:1"}, true, all, []Resolved{one("a"), one("b"), {Claimant: true}}, true},
		"a member's address":           {[]string{"b:1"}, false, all, nil, true},
		"a member's host":              {[]string{"hb:1"}, false, all, []Resolved{one("b")}, true},
		"it looks up no names":         {nil, false, all, nil, true},
	} {
		claim := Claim{kv.Member{ID: "n", Addr: "n:1"}, Joins, c.names == nil, c.names, c.listed}
		if got := claim.Belongs([]Resolved{c.own}, c.theirs, members); got != c.belongs {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// TestBelongsWithAMembersID covers a claimant that has the ID of a voter, and whose name also stands for one other voter.
func TestBelongsWithAMembersID(t *testing.T) {
	members := []kv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}}
	named, gone := Resolved{Members: []string{"a", "b"}}, Resolved{Failed: true}
	for name, c := range map[string]struct {
		how     Arrival
		own     Resolved
		belongs bool
	}{
		"an empty replica and a stale record":   {Joins, named, false},
		"the same, and no name server":          {Joins, gone, false},
		"a copy and a stale record":             {Moved, named, false},
		"a member of a renamed cluster":         {Moved, gone, true},
		"a replica that a copy has added":       {Joined, named, false},
		"a missed rollout, and no name server":  {Joined, gone, true},
		"a missed rollout, and an empty answer": {Joined, Resolved{}, false},
	} {
		claim := Claim{Member: kv.Member{ID: "c", Addr: "n:1"}, Arrival: c.how, Names: []string{"other:1"}, Listed: true}
		if got := claim.Belongs([]Resolved{c.own}, []Resolved{{Claimant: true, Members: []string{"b"}}}, members); got != c.belongs {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
