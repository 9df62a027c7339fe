package service

import (
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
)

// StartSource provides what clients need to notice an older copy of the store. See package hint.
// Its methods are called concurrently.
type StartSource interface {
	// Applied returns the index of the newest log entry that the member has applied.
	Applied() uint64
	// Starts returns the starts that the member knows. They change only when an entry is applied.
	Starts() hint.Starts
}

// startCache converts the starts once for each log entry, however many watches report them.
type startCache struct {
	source StartSource // may be nil
	latest atomic.Pointer[startReport]
}

// startReport holds the fields starts and applied_index of a response.
type startReport struct {
	starts  *replkvv1.Starts // shared by all responses, and usually by later reports until the starts change
	applied uint64
}

// report returns the current report, which is empty unless the client has asked for it.
func (c *startCache) report(asked bool) startReport {
	if !asked || c.source == nil {
		return startReport{}
	}
	applied := c.source.Applied()
	latest := c.latest.Load()
	if latest != nil && latest.applied == applied {
		return *latest
	}
	r := startReport{starts: startsToProto(c.source.Starts()), applied: applied}
	if latest != nil && proto.Equal(latest.starts, r.starts) {
		r.starts = latest.starts
	}
	c.latest.Store(&r)
	return r
}

func startsToProto(s hint.Starts) *replkvv1.Starts {
	return &replkvv1.Starts{
		Present:        s.Present,
		Previous:       s.Previous,
		InheritedIndex: s.Inherited,
		Members:        s.Members,
	}
}
