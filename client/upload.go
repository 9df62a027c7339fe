package client

import "time"

// This file keeps a large write on a slow link. A probe queues behind the write, so the link seems
// to be broken, and each new connection would begin the write again.

const (
	// slowUploadBytes is the size above which a write can delay a probe for long.
	slowUploadBytes = 32 << 10
	// slowestByte is how long a byte takes on the slowest uplink that a write allows for, 16 kB/s.
	slowestByte = time.Second / 16_000
)

// upload describes the request of a write. Its zero value is for any other call.
type upload struct {
	bytes   int
	allowed time.Duration // how long an attempt may take before its link is probed; 0 for the usual time
}

// uploading reports whether the attempt is a large write, and its member has just received more bytes.
func (h *hold) uploading() bool {
	at := h.uploaded.Load()
	return h.upload.bytes > slowUploadBytes && at != nil && time.Since(*at) < callPatience
}

// allowTime is called when a write leaves a silent link for one that works. Members report no progress
// through a proxy, or for a write that was not announced. So the first link may only have been slow,
// and the next attempt gets the time that its bytes may need. A third of the time is left for another one.
func (u *upload) allowTime(left time.Duration) {
	if u.bytes > slowUploadBytes {
		u.allowed = min(time.Duration(u.bytes)*slowestByte, left*2/3)
	}
}
