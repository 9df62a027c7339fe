package queue

import (
	"crypto/rand"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// An ID has 26 digits and capital letters. The command and the status page recognize queues by
// that.

// The ID of a job from Enqueue says where the job waits first, so that no further key is needed to
// find it. Its numbers are in base 36:
//
//	1 character     readyMark or delayedMark
//	9 characters    the time in the job's first key, in milliseconds since 1970
//	4 characters    a counter, which keeps the jobs of one process in order within a millisecond
//	12 characters   60 random bits
//
// An ID from an older release may look like this by chance. Its job is then not under the derived
// key, which only costs the search.
const (
	idLength      = 26
	readyMark     = 'R'
	delayedMark   = 'W'
	timeDigits    = 9
	counterDigits = 4
	counterEnd    = 36 * 36 * 36 * 36
)

// sequence numbers the jobs of a process.
type sequence struct {
	mu      sync.Mutex
	counter int64
	// notBefore is a millisecond after the counter began again at 0. Jobs count as added no sooner,
	// or they would overtake those with the last numbers.
	notBefore time.Time
}

var enqueued sequence

// next returns the time and the number of a job. For each delay, these pairs ascend unless the
// clock goes back.
func (s *sequence) next() (time.Time, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if ahead := s.notBefore.Sub(now); 0 < ahead && ahead < time.Second {
		now = s.notBefore
	} else {
		s.notBefore = time.Time{}
	}
	n := s.counter
	s.counter = (n + 1) % counterEnd
	if s.counter == 0 {
		s.notBefore = now.Add(time.Millisecond)
	}
	return now, n
}

// newID returns the ID for a job that Enqueue adds at this moment.
func newID(delay time.Duration) string {
	due, n := enqueued.next()
	mark := byte(readyMark)
	if delay > 0 {
		mark = delayedMark
		due = due.Add(delay).Add(time.Millisecond - 1) // rounds up, so that the job does not run early
	}
	id := append(make([]byte, 0, idLength), mark)
	id = appendBase36(id, uint64(max(due.UnixMilli(), 0)), timeDigits)
	id = appendBase36(id, uint64(n), counterDigits)
	return withRandomEnd(id)
}

// firstKey returns the waiting key that Enqueue has given a job, or "" if the ID does not tell.
func firstKey(id string) string {
	if len(id) != idLength || (id[0] != readyMark && id[0] != delayedMark) {
		return ""
	}
	millis, err := strconv.ParseUint(id[1:1+timeDigits], 36, 63)
	if err != nil {
		return ""
	}
	folder := readyKeys
	if id[0] == delayedMark {
		folder = delayedKeys
	}
	return folder + stamp(time.UnixMilli(int64(millis))) + "/" + id
}

// appendBase36 appends a number with a fixed width, so that numbers sort correctly.
func appendBase36(id []byte, n uint64, digits int) []byte {
	const alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	start := len(id)
	for range digits {
		id = append(id, alphabet[n%36])
		n /= 36
	}
	slices.Reverse(id[start:])
	return id
}

// withRandomEnd completes an ID with characters that have 5 random bits each.
func withRandomEnd(id []byte) string {
	return string(append(id, rand.Text()[:idLength-len(id)]...))
}

// periodMark begins the ID of a periodic job, and no other: it is neither hexadecimal nor base32.
// The period follows, as nanoseconds in base 36. The ID is the only place for it that workers of
// all releases keep, and delete with the job.
const periodMark, periodDigits = "Z0", 13

func periodicID(period time.Time) string {
	return withRandomEnd(appendBase36([]byte(periodMark), uint64(period.UnixNano()), periodDigits))
}

// periodOf returns the period in an ID, or the zero time.
func periodOf(id string) time.Time {
	if rest, ok := strings.CutPrefix(id, periodMark); ok && len(rest) > periodDigits {
		if nanos, err := strconv.ParseUint(rest[:periodDigits], 36, 64); err == nil {
			return time.Unix(0, int64(nanos)).UTC()
		}
	}
	return time.Time{}
}
