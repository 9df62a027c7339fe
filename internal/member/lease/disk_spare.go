package lease

import (
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
)

// sparePeriod is longer than a member takes to repeat all of its pending keep-alives.
const sparePeriod = 3 * timeout * maxCalls / MaxIDs

// spared has the leases whose keep-alives wait for space on the disk. It forgets each after one or
// two periods, so it grows only with the callers that wait.
type spared struct {
	current, previous map[kv.LeaseID]bool
	began             time.Time // of the current period
}

// age begins a new period if that is due. A pause of the leader counts as one period, because no
// keep-alive could arrive.
func (s *spared) age() {
	if time.Since(s.began) >= sparePeriod {
		*s = spared{previous: s.current, began: time.Now()}
	}
}

// spare keeps leases from ending until their keep-alives have had time to arrive again.
func (x *expirer) spare(ids iter.Seq[kv.LeaseID]) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := &x.spared
	s.age()
	if s.current == nil {
		s.current = map[kv.LeaseID]bool{}
	}
	for id := range ids {
		s.current[id] = true
	}
}

func (x *expirer) spares(id kv.LeaseID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.spared.current[id] || x.spared.previous[id]
}
