package transfer

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// Reader reads a checkpoint that is being sent to a follower.
type Reader struct {
	io.ReadCloser
	Checkpoint *store.Checkpoint
	Pin        *raftlog.Pin
	Rate       *Rate
	Ctx        context.Context // the store's context
	Leads      func() bool     // reports whether this member is still leading the term in which the feed began
	// Urgent, if set, reports whether all writes wait for this transfer. The default rate protects
	// writes, so it does not apply then.
	Urgent func() bool
	once   sync.Once
}

var errNoLongerLeader = errors.New("this member is no longer the leader")

// Read limits the rate. A message takes several Reads, each of which waits, so the stream makes
// steady progress and its stall timers do not fire.
func (r *Reader) Read(p []byte) (int, error) {
	// When another member becomes the leader, raft does not end the stream, and the follower's main
	// loop is blocked until the stream ends.
	if !r.Leads() {
		return 0, errNoLongerLeader
	}
	n, err := r.ReadCloser.Read(p)
	if err == nil && r.limited() {
		if err = r.Rate.Wait(r.Ctx, n); err != nil {
			return 0, err // never return bytes together with an error
		}
	}
	r.Pin.Touch()
	return n, err
}

// limited reports whether Rate applies. A configured rate has no Demand, and always does.
func (r *Reader) limited() bool { return r.Rate.Demand == nil || r.Urgent == nil || !r.Urgent() }

// Resume leaves out the files that the follower has received, and returns the size of the rest. It must precede Read.
func (r *Reader) Resume(cluster [16]byte, received []byte) int64 {
	r.ReadCloser.Close() // never fails
	r.Checkpoint.Resume(received)
	r.ReadCloser = r.Checkpoint.Reader(cluster)
	return r.Checkpoint.Info(cluster).Bytes
}

// Close releases the checkpoint's files, but keeps the pin, because the follower still has to read
// the log after the snapshot (see Feeds).
func (r *Reader) Close() (err error) {
	r.once.Do(func() { err = errors.Join(r.ReadCloser.Close(), r.Checkpoint.Close()) })
	return err
}
