package membership

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/kv"
)

func TestFounding(t *testing.T) {
	empty := func(id string) replica {
		return replica{Member: kv.Member{ID: id, Addr: id + ":1"}, process: id, voters: 3}
	}
	all := []replica{empty("a"), empty("b"), empty("c"), empty("d")}
	lineage, other := lineageOf(all), [16]byte{1}
	const abc = "a=a:1,b=b:1,c=c:1"
	promise := func(v *survey) {
		v.self.promise = lineage
		for i := range v.others {
			v.others[i].promise = lineage
		}
	}
	for name, c := range map[string]struct {
		change        func(v *survey)
		agreed        bool
		voters, waits string
	}{
		"all see the same":        {func(*survey) {}, true, "", "not all replicas have promised"},
		"all have promised":       {promise, true, abc, ""},
		"one has another promise": {func(v *survey) { promise(v); v.others[2].promise = other }, true, "", "not all"},
		"this one has another":    {func(v *survey) { promise(v); v.self.promise = other }, true, "", "not all"},
		"one sees others":         {func(v *survey) { v.others[0].sees = other }, false, "", "b does not see the same"},
		"one is silent":           {func(v *survey) { v.missing = []string{"e:1 does not answer"} }, false, "", "e:1"},
		"this one is not listed":  {func(v *survey) { v.listed = false }, false, "", "not stand for this replica"},
		"too few":                 {func(v *survey) { v.others = v.others[:1] }, false, "", "2 of 3"},
		"another number":          {func(v *survey) { v.others[1].voters = 5 }, false, "", "c wants 5 voters"},
		"another token":           {func(v *survey) { v.others[1].token = []byte{1} }, false, "", "token"},
		"the same ID":             {func(v *survey) { v.others[1].ID = "a" }, false, "", "two replicas have the ID a"},
		"a single voter":          {func(v *survey) { v.self.voters, v.others = 1, nil }, false, "", "at least 3 voters"},
		"another founding":        {func(v *survey) { v.others[0].founded, v.others[0].promise = []kv.Member{{}}, other }, false, "", "b is founding"},
		"one is restoring":        {func(v *survey) { v.others[0].restoring = true }, false, "", "b is turning to the archive"},
		"only one would restore":  {func(v *survey) { v.others[0].archive = usedArchive }, false, "", "but this member does not"},
		"only this one would":     {func(v *survey) { v.self.archive = usedArchive }, false, "", "b does not restore"},
		"the name has grown since the promise": {func(v *survey) {
			promise(v)
			v.founders, v.others = all, append(v.others, empty("0"))
		}, false, abc, ""},
		"a founder has begun, and the others are gone": {func(v *survey) {
			promise(v)
			v.others, v.missing = v.others[:1], []string{"c:1 does not answer"}
			v.others[0].founded = firstVoters(all, 3)
		}, false, abc, ""},
	} {
		v := survey{self: all[0], listed: true}
		for _, r := range all[1:] {
			r.sees = lineage
			v.others = append(v.others, r)
		}
		c.change(&v)
		if f := v.founding(); f.agreed != c.agreed || peerlist.Format(f.voters...) != c.voters || !strings.Contains(f.waits, c.waits) {
			t.Errorf("%s: got %+v", name, f)
		}
	}
}
