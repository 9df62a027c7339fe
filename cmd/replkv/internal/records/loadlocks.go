package records

import (
	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/internal/inventory"
)

// isLock reports whether a record is the key of a lock or an election, which only its own session may
// write. Call it for each record, in order.
//
// The key of a queue's worker has the same form. It must be written if the input has running jobs of that
// worker, because its end makes the other workers rescue those jobs. Their keys come first.
//
// A blob's key has that form too, if a chunk's offset or the blob's name equals the ID of its lease.
func (l *Loader) isLock(r Record) bool {
	if worker, ok := inventory.WorkerOf(r.Key); ok {
		l.busyWorkers[worker] = true
	}
	return lockkey.Is(r.Key, r.lease) && !l.busyWorkers[r.Key] && !isChunk(r.Key, r.Value) && parseHead(r.Value).start == ""
}
