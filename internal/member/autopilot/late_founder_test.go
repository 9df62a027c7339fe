package autopilot

import (
	"slices"
	"testing"

	"github.com/replkv/replkv/kv"
)

// A replica that has promised to take part in a bootstrap finds that another one has data already.
func TestLateInitialMember(t *testing.T) {
	all := membersOf(4)
	first := all[:3:3]
	spare := kv.Member{ID: all[3].ID, Addr: all[3].Addr, Nonvoter: true}
	for name, c := range map[string]struct {
		replica int
		cluster [16]byte
		members []kv.Member
		want    Action
	}{
		"it is an initial voter":  {2, ours, first, Bootstrap},
		"a spare has joined":      {2, ours, append(first, spare), Bootstrap},
		"it is to be a spare":     {3, ours, first, Join},
		"the voters have changed": {2, ours, all[1:], Join},
		"it is another cluster":   {2, away, first, Join},
	} {
		late := replica(c.replica, 4, ByName)
		late.Voters = 3
		late.Lineage = ours
		late.PromisedClusterID = func(voters []kv.Member) (id [16]byte) {
			if slices.Equal(voters, first) {
				id = ours
			}
			return id
		}
		running := PeerInfo{At: all[1].Addr, Member: all[1], Cluster: c.cluster, Lineage: ours, HasData: true, Members: c.members}
		w := world{named: []string{all[1].Addr, late.Addr}, peers: []PeerInfo{running}}
		if step, _ := w.round(t, late, Notes{}); step.Action != c.want || (c.want == Bootstrap && !slices.Equal(step.Voters, first)) {
			t.Errorf("%s: got %+v", name, step)
		}
	}
}
