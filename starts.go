package replkv

import (
	"slices"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store"
)

// starts implements service.StartSource. The ID of a start is the lower half of its random number.
type starts struct {
	state *store.Store
	own   hint.Starts // without Members
}

// startsOf must be called before raft starts, which appends to the log and lets the directory forget
// its earlier starts.
func startsOf(dir *datadir.Dir) (starts, error) {
	last, err := dir.Log.LastIndex()
	present := dir.Identity.Present
	own := hint.Starts{
		Present:   uint32(present.Boot),
		Inherited: max(last, dir.State.State().Index),
	}
	for _, earlier := range dir.Identity.Recorded().Starts {
		if earlier.Number == present.Number-1 {
			own.Previous = uint32(earlier.Boot)
		}
	}
	return starts{state: dir.State, own: own}, err
}

func (s starts) Applied() uint64 { return s.state.State().Index }

func (s starts) Starts() hint.Starts {
	out := s.own
	for _, m := range s.state.AllMembers() {
		out.Members = append(out.Members, uint32(m.Start.Boot))
	}
	slices.Sort(out.Members)
	return out
}
