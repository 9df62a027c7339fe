package client

import (
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
)

// startsFromProto returns the zero value for nil.
func startsFromProto(s *replkvv1.Starts) hint.Starts {
	return hint.Starts{
		Present:   s.GetPresent(),
		Previous:  s.GetPrevious(),
		Inherited: s.GetInheritedIndex(),
		Members:   s.GetMembers(),
	}
}

// noteStarts passes the starts in a message of s to the tracker, if the watch has asked for them. A
// stream repeats its starts only when they change.
func (w *watch) noteStarts(s *watchStream, msg *replkvv1.WatchResponse) {
	if !w.withStarts {
		return
	}
	if starts := msg.GetStarts(); starts != nil {
		s.starts = startsFromProto(starts)
	}
	w.lineage.NoteStarts(w.c, s.starts, msg.GetAppliedIndex())
}
