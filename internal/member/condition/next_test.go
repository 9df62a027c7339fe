package condition

import (
	"reflect"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// TestNext covers what the members of cluster_test.go do not have.
func TestNext(t *testing.T) {
	peer := func(id string, change func(*Peer)) Peer {
		p := Peer{Member: kv.Member{ID: id}, Condition: Condition{Grade: Well}, Ready: true}
		change(&p)
		return p
	}
	well := peer("well", func(*Peer) {})
	behind := peer("behind", func(p *Peer) { p.Ready = false })
	nonvoter := peer("nonvoter", func(p *Peer) { p.Nonvoter = true })
	fetching := peer("fetching", func(p *Peer) { p.Grade, p.Fetching = Unusable, true })
	disputing := peer("disputing", func(p *Peer) { p.Dispute = errFault })
	for name, c := range map[string]struct {
		grade Grade
		s     Situation
		want  Action
		first string
	}{
		"no handover to a member that is behind": {DiskFull, Situation{Leads: true, Peers: []Peer{behind, nonvoter}}, Nothing, ""},
		"a non-voter can send":                   {Unusable, Situation{Peers: []Peer{nonvoter}}, Fetch, "nonvoter"},
		"the leader sends last":                  {Unusable, Situation{Leader: "well", Peers: []Peer{disputing, well, behind}}, Fetch, "behind"},
		"one repair at a time":                   {Unusable, Situation{Peers: []Peer{well, fetching}}, AwaitTurn, ""},
		"the majority has left":                  {Outvoted, Situation{Trusted: []string{"gone"}, Peers: []Peer{well}}, Fetch, "well"},
		"a single store that can be read":        {ReadOnly, Situation{Leads: true}, AwaitSource, ""},
		"a single store that cannot":             {Unusable, Situation{Leads: true}, Stop, ""},
	} {
		c.s.Grade = c.grade
		step, first := Next(&c.s), ""
		if len(step.Peers) > 0 {
			first = step.Peers[0].ID
		}
		if step.Action != c.want || first != c.first {
			t.Errorf("%s: step %d with %q, want %d with %q", name, step.Action, first, c.want, c.first)
		}
	}
}

// TestKeepingAmongTwo checks that a state which was never compared outlasts a comparison that
// cannot fail.
func TestKeepingAmongTwo(t *testing.T) {
	for r, want := range map[Replaced]Keeping{
		{Grade: Unusable, Others: 1}:             KeepForOperator,
		{Grade: Unusable, Others: 1, Copy: true}: KeepUntilCompared,
		{Grade: Unusable, Others: 2}:             KeepUntilCompared,
		{Grade: Damaged, Others: 1}:              KeepUntilCompared,
		{Grade: Well, Others: 1}:                 Discard,
	} {
		if got := r.Keeping(); got != want {
			t.Errorf("%+v: %d, want %d", r, got, want)
		}
	}
}

// TestWire checks that a condition survives the protocol.
func TestWire(t *testing.T) {
	for _, grade := range []Grade{Flawed, DiskFull, Damaged, Unusable, Outvoted} {
		c, resp := Condition{Grade: grade, Why: errFault, Sources: []string{"a"}, Fetching: true}, &peerpb.CompareResponse{}
		if c.Encode(resp); !reflect.DeepEqual(Decode(resp), c) {
			t.Errorf("%v became %+v", grade, Decode(resp))
		}
	}
	if g := Decode(&peerpb.CompareResponse{Grade: 1 << 8}).Grade; g.MayRead() || g.MaySend() || g.MayLead() {
		t.Errorf("an unknown grade became %v", g)
	}
}

// TestFlawedStateIsUsable checks that damage outside the state does not keep the only intact state
// from other members. The clusters of cluster_test.go cannot show that, because their members
// always succeed in deleting a damaged log file.
func TestFlawedStateIsUsable(t *testing.T) {
	for _, f := range []Facts{{HasPeers: true, LogDamage: errFault}, {HasPeers: true, EarlierDamage: errFault}} {
		if g, _ := f.Grade(); !g.MaySend() || !g.MayRead() || !g.MayApply() {
			t.Errorf("%+v: the intact state is not used", f)
		}
	}
}
