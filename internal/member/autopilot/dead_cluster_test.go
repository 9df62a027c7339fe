package autopilot

import (
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestBareJoinerGivesWay(t *testing.T) {
	cluster, other := [16]byte{1}, kv.Member{ID: "b"}
	for name, c := range map[string]struct {
		bare, restores bool
		peers          []PeerInfo
		want           bool
	}{
		"the others are empty":      {true, true, []PeerInfo{{Member: other}}, true},
		"another joiner is bare":    {true, true, []PeerInfo{{Member: other, Cluster: cluster, HasData: true}}, true},
		"it has an entry":           {false, true, []PeerInfo{{Member: other}}, false},
		"nothing could be restored": {true, false, []PeerInfo{{Member: other}}, false},
		"it is cut off":             {true, true, nil, false},
		"a member has data":         {true, true, []PeerInfo{{Member: other, Cluster: cluster, HasData: true, Members: []kv.Member{other}}}, false},
	} {
		m := &LocalMember{Settings: Settings{ID: "a", Restores: c.restores, ReplaceAfter: time.Minute}, NodeFacts: NodeFacts{Now: time.Now(), Cluster: cluster, NeverHadEntries: c.bare}}
		r := &decisionRound{LocalMember: m, answers: &Answers{Peers: c.peers}}
		early := r.joinedDeadCluster()
		if m.Now = m.Now.Add(2 * time.Minute); early || r.joinedDeadCluster() != c.want {
			t.Errorf("%s: at once %v, and later %v", name, early, r.joinedDeadCluster())
		}
	}
}

func TestLeaderEndsTheWaitToGiveUp(t *testing.T) {
	m := &LocalMember{Settings: Settings{ID: "a", Restores: true}, NodeFacts: NodeFacts{Now: time.Now(), Cluster: [16]byte{1}, NeverHadEntries: true, Leader: "b"}}
	if _, notes := Next(m, Notes{deadClusterSince: m.Now, abandonedSince: m.Now, announced: true}, &Answers{}); !notes.deadClusterSince.IsZero() || !notes.abandonedSince.IsZero() {
		t.Error("the next outage would continue the earlier one")
	}
}
