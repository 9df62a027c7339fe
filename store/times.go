package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file finds the revision of a time.

// RevisionAt returns the revision that was the newest at the given replicated time (in Unix
// milliseconds), or one that is up to timeStep older. It returns 0 if that revision has been
// compacted.
func (s *Store) RevisionAt(timeMillis uint64) (kv.Revision, error) {
	e, err := s.acquire()
	if err != nil {
		return 0, err
	}
	defer e.Release()
	st := s.State()
	rev := uint64(0)
	if st.TimeMillis <= timeMillis {
		rev = uint64(st.Revision)
	} else if rev, err = newestAt(e.DB, timeMillis); err != nil {
		s.notice(e, &err)
		return 0, err
	}
	if rev <= uint64(st.Compacted) {
		return 0, nil
	}
	return kv.Revision(rev), nil
}

// timeStep is the minimum time between two rows in row.SpaceTime, in milliseconds.
const timeStep = 1000

// noteTime records the newest revision for RevisionAt, before replicated time advances to now.
func (a *applier) noteTime(now uint64) error {
	if now <= a.st.TimeMillis || a.st.TimeMillis < a.timed.millis+timeStep || a.st.Revision == a.timed.rev {
		return nil
	}
	a.timed.rev, a.timed.millis = a.st.Revision, a.st.TimeMillis
	return a.batch.Set(row.NumberKey(row.SpaceTime, uint64(a.st.Revision)), binary.BigEndian.AppendUint64(nil, a.st.TimeMillis), nil)
}

// newestAt returns the newest revision that was recorded at or before timeMillis, or 0 if there is
// none.
func newestAt(r pebble.Reader, timeMillis uint64) (rev uint64, err error) {
	lower, upper := row.SpaceBounds(row.SpaceTime)
	for k, b := range row.All(r, lower, upper, &err) {
		at, _, err := row.SplitNumberKey(k)
		if err != nil || len(b) != 8 {
			return 0, fmt.Errorf("%w: invalid time row %x: %x", kv.ErrCorrupt, k, b)
		}
		if binary.BigEndian.Uint64(b) > timeMillis {
			break
		}
		rev = at
	}
	return rev, err
}
