package sim

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/store/disk/faultfs"
)

// stall has the same effect on a leader as pausing its process. raft's main loop waits for the
// disk, so the leader cannot contact any member, and does not notice that there is a new leader. It
// still considers itself the leader, and clients keep calling it.
func (n *nemesis) stall() string {
	i := slices.IndexFunc(n.c.Up(), func(i int) bool { return n.c.DB(i).Status().Role == "leader" })
	if i < 0 {
		return ""
	}
	i = n.c.Up()[i]
	if i == n.damaged || n.members[i].failing != nil || n.members[i].disk.Crashed() {
		return ""
	}
	// It usually takes the other members one and a half election timeouts to elect a leader.
	d := 3*n.r.plan.election + time.Duration(n.rng.Int64N(int64(n.r.plan.election)))
	what := n.name(i)
	goOn := make(chan struct{})
	end := sync.OnceFunc(func() { close(goOn) })
	n.members[i].stalls = append(n.members[i].stalls, end)
	time.AfterFunc(d, end) // must end even if the nemesis is blocked, because a member stops if its disk stalls for WriteDeadline
	well := n.slowed(i, func(o faultfs.Op) error {
		if slowable(o) {
			<-goOn
		}
		return nil
	})
	n.c.Partition([]int{i}, n.others(i))
	n.pending = append(n.pending, undo{time.Now().Add(d), what + " continues", func() {
		n.healNetwork()
		well()
		end()
	}})
	return fmt.Sprintf("%s, for %v", what, d)
}
