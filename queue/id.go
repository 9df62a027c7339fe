package queue

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	mathrand "math/rand/v2"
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
//	1 character     jobMark
//	4 characters    a counter, which keeps the jobs of one process in order if their times are equal
//	7 characters    the seconds since 1970 in the job's first key, doubled, plus 1 if it is delayed
//	6 characters    the nanoseconds of that time
//	8 characters    40 random bits
//
// An ID from an older release may look like this by chance. Its job is then not under the derived
// key, which only costs the search.
const (
	idLength      = 26
	jobMark       = 'J'
	secondDigits  = 7
	nanoDigits    = 6
	counterDigits = 4
	counterEnd    = 36 * 36 * 36 * 36
)

// sequence numbers the jobs of a process.
type sequence struct {
	mu      sync.Mutex
	counter int64
	// notBefore is a nanosecond after the counter began again at 0. Jobs count as added no sooner,
	// or they would overtake those with the last numbers.
	notBefore time.Time
}

var enqueued = newSequence()

// newSequence begins at a random number, so that processes that add jobs at the same time are less
// likely to choose the same ID. The number is in the lower half, so that it does not wrap soon.
func newSequence() *sequence { return &sequence{counter: mathrand.Int64N(counterEnd / 2)} }

// next returns the time and the number of a job. For each delay, these pairs ascend unless the
// clock goes back.
func (s *sequence) next() (time.Time, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Round(0) // keys have only the wall clock
	if ahead := s.notBefore.Sub(now); 0 < ahead && ahead < time.Second {
		now = s.notBefore
	} else {
		s.notBefore = time.Time{}
	}
	n := s.counter
	s.counter = (n + 1) % counterEnd
	if s.counter == 0 {
		s.notBefore = now.Add(time.Nanosecond)
	}
	return now, n
}

// newID returns the ID for a job that Enqueue adds at this moment.
func newID(delay time.Duration) string {
	due, n := enqueued.next()
	due = due.Add(max(delay, 0))
	seconds := 2 * uint64(max(due.Unix(), 0))
	if delay > 0 {
		seconds++
	}
	id := append(make([]byte, 0, idLength), jobMark)
	id = appendBase36(id, uint64(n), counterDigits)
	id = appendBase36(id, seconds, secondDigits)
	id = appendBase36(id, uint64(due.Nanosecond()), nanoDigits)
	return withRandomEnd(id)
}

// firstKey returns the waiting key that Enqueue has given a job, or "" if the ID does not tell.
func firstKey(id string) string {
	if len(id) != idLength || id[0] != jobMark {
		return ""
	}
	due := id[1+counterDigits:]
	seconds, err := strconv.ParseUint(due[:secondDigits], 36, 63)
	if err != nil {
		return ""
	}
	nanos, err := strconv.ParseUint(due[secondDigits:][:nanoDigits], 36, 63)
	if err != nil {
		return ""
	}
	folder := readyKeys
	if seconds%2 == 1 {
		folder = delayedKeys
	}
	return folder + stamp(time.Unix(int64(seconds/2), int64(nanos))) + "/" + id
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

// uniqueMark begins the ID of a job with a key of Unique, and no other. 80 bits of the key's hash
// follow, because the ID is all that workers of every release keep. The rest is random.
const uniqueMark, uniquePrefixLength = "U0", 18

// uniquePrefix returns how the IDs of the jobs with a key begin.
func uniquePrefix(key string) string {
	sum := sha256.Sum256([]byte(key))
	return (uniqueMark + base32.StdEncoding.EncodeToString(sum[:]))[:uniquePrefixLength]
}

func isUnique(id string) bool { return len(id) == idLength && strings.HasPrefix(id, uniqueMark) }

// groupMark begins the ID of a job with a key of Group, and no other. 60 bits of the key's hash
// follow, and 60 random ones, because a line can be far longer than the twins of a unique job.
const groupMark, groupPrefixLength = "G0", 14

// groupPrefix returns how the IDs of the jobs of a group begin.
func groupPrefix(key string) string {
	return groupMark + uniquePrefix(key)[len(uniqueMark):groupPrefixLength]
}

func isGrouped(id string) bool { return len(id) == idLength && strings.HasPrefix(id, groupMark) }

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
