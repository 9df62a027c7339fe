package queue

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// An ID has 26 digits and capital letters. The command and the status page recognize queues by that.

// enqueued keeps the jobs of one process in order while its clock shows the same time.
var enqueued atomic.Uint32

func newID() string { return fmt.Sprintf("%08X%.18s", enqueued.Add(1), rand.Text()) }

// periodMark begins the ID of a periodic job, and no other: it is neither hexadecimal nor base32. The period follows, as
// nanoseconds in base 36. The ID is the only place for it that workers of all releases keep, and delete with the job.
const periodMark, periodDigits = "Z0", 13

func periodicID(period time.Time) string {
	digits := strings.ToUpper(strconv.FormatUint(uint64(period.UnixNano()), 36))
	return fmt.Sprintf("%s%0*s%.11s", periodMark, periodDigits, digits, rand.Text())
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
