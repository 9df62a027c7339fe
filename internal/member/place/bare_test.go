package place

import (
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestBareJoinerGivesWay(t *testing.T) {
	cluster, other := [16]byte{1}, kv.Member{ID: "b"}
	for name, c := range map[string]struct {
		bare, restores bool
		peers          []Peer
		want           bool
	}{
		"the others are empty":      {true, true, []Peer{{Member: other}}, true},
		"another joiner is bare":    {true, true, []Peer{{Member: other, Cluster: cluster, HasData: true}}, true},
		"it has an entry":           {false, true, []Peer{{Member: other}}, false},
		"nothing could be restored": {true, false, []Peer{{Member: other}}, false},
		"it is cut off":             {true, true, nil, false},
		"a member has data":         {true, true, []Peer{{Member: other, Cluster: cluster, HasData: true, Members: []kv.Member{other}}}, false},
	} {
		m := &Member{Settings: Settings{ID: "a", Restores: c.restores, ReplaceAfter: time.Minute}, Facts: Facts{Now: time.Now(), Cluster: cluster, Bare: c.bare}}
		r := &round{Member: m, answers: &Answers{Peers: c.peers}}
		early := r.givesWay()
		if m.Now = m.Now.Add(2 * time.Minute); early || r.givesWay() != c.want {
			t.Errorf("%s: at once %v, and later %v", name, early, r.givesWay())
		}
	}
}

func TestLeaderEndsTheWaitToGiveUp(t *testing.T) {
	m := &Member{Settings: Settings{ID: "a", Restores: true}, Facts: Facts{Now: time.Now(), Cluster: [16]byte{1}, Bare: true, Leader: "b"}}
	if _, notes := Next(m, Notes{bare: m.Now, alone: m.Now, greeted: true}, &Answers{}); !notes.bare.IsZero() || !notes.alone.IsZero() {
		t.Error("the next outage would continue the earlier one")
	}
}
