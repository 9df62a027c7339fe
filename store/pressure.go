package store

import "time"

// Pressure returns a measure, from 0 to 1, of how far compactions have fallen behind the writes.
// Writers should slow down as it rises. Otherwise, they would run at full speed and then stall for
// seconds. CockroachDB's admission control uses the same measure.
func (s *Store) Pressure() float64 {
	e, err := s.acquire()
	if err != nil {
		return 0
	}
	defer e.Release()
	return e.Pressure()
}

// Backlog returns how many bytes Pebble has yet to compact. It is 0 while Pebble rests, because
// waiting would not reduce them.
func (s *Store) Backlog() int64 {
	if e := s.eng.Load(); e != nil && e.Working() {
		return e.Uncompacted()
	}
	return 0
}

// Pace returns how long to pause after an entry that took the given time.
func (s *Store) Pace(took time.Duration) time.Duration { return pace(took, s.Pressure()) }

// maxPace is the longest pause. It is therefore also the longest it can take a writer to notice
// that a compaction has finished.
const maxPace = time.Second

// pace returns how long a leader pauses after an entry, and a follower before its response, while
// compactions are falling behind (see Pressure). The further behind they are, the longer the pause.
// This way, all callers wait a little, and Pebble does not have to stop writes for seconds.
//
// Followers also pause, because their disks may be slower than the leader's. If a follower is not
// needed for the quorum, its pauses do not slow down any callers.
//
// Pausing in apply instead would also delay reads of committed entries.
func pace(took time.Duration, pressure float64) time.Duration {
	if pressure >= 1 {
		return maxPace
	}
	// The factor is 4. With a factor of 1, the backlog kept growing until Pebble stopped writes,
	// because the pressure falls only once a compaction has finished, which takes seconds.
	return time.Duration(min(float64(maxPace), 4*float64(took)*pressure/(1-pressure)))
}
