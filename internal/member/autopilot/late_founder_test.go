package autopilot

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

// A replica that has promised to take part in a bootstrap finds that another one has data already.
func TestLateFounder(t *testing.T) {
	all := membersOf(4)
	for name, c := range map[string]struct {
		replica int
		lineage [16]byte
		members []kv.Member
		want    Action
	}{
		"it is an initial voter":         {2, ours, all[:3], Found},
		"it is to be a spare":            {3, ours, all[:3], Join},
		"the members have changed":       {2, ours, all, Join},
		"the other one has restored":     {2, ours, all[:1], Join},
		"the other one has founded anew": {2, away, all[:3], Join},
	} {
		var notes Notes
		for _, m := range all {
			notes.promisedWith = append(notes.promisedWith, PeerInfo{Member: m})
		}
		late := replica(c.replica, 4, ByName)
		late.Voters = 3
		late.Lineage = ours
		running := PeerInfo{At: all[0].Addr, Member: all[0], Cluster: ours, Lineage: c.lineage, HasData: true, Members: c.members}
		w := world{named: []string{all[0].Addr, late.Addr}, peers: []PeerInfo{running}}
		if step, _ := w.round(t, late, notes); step.Action != c.want || (c.want == Found && len(step.Voters) != 3) {
			t.Errorf("%s: got %+v", name, step)
		}
	}
}
