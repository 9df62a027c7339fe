package compactor

import (
	"context"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
)

// scarceLogBytes caps the limit of a Log while the disk is nearly full.
const scarceLogBytes = 4 << 20

// A Disk knows whether it is nearly full. *quota.Quota implements it.
type Disk interface{ DiskFull() bool }

// A Log counts the bytes of applied entries, and asks for a snapshot once there are enough.
// raft's own threshold counts entries, which may be tiny or half a megabyte each.
type Log struct {
	limit int64
	disk  Disk
	bytes atomic.Int64 // since the last snapshot
	due   *wait.Chore
}

// NewLog returns a Log with the limit replkv.Config.SnapshotLogBytes. It begins with the size of
// the entries that exist, so that a member that restarts often still truncates its log.
func NewLog(limit, existing int64, disk Disk) *Log {
	l := &Log{limit: limit, disk: disk, due: wait.NewChore()}
	l.bytes.Store(existing)
	return l
}

// Grown counts entries that have been applied.
func (l *Log) Grown(bytes int) {
	limit := l.limit
	if l.disk.DiskFull() {
		limit = min(limit, scarceLogBytes)
	}
	if l.bytes.Add(int64(bytes)) >= limit {
		l.Ask()
	}
}

// Ask makes a snapshot due.
func (l *Log) Ask() { l.due.Ask() }

// Postpone makes a snapshot due with the next entry that is applied.
func (l *Log) Postpone() { l.bytes.Store(l.limit) }

// Busy reports whether a snapshot is due or being taken.
func (l *Log) Busy() bool { return l.due.Pending() }

// Run calls snapshot whenever one is due, until ctx is done. It repeats a call that fails.
func (l *Log) Run(ctx context.Context, board *failing.Board, snapshot func() error) {
	l.due.Run(ctx, func() {
		board.Retry(ctx, "snapshot failed", func() error {
			l.bytes.Store(0)
			return snapshot()
		})
	})
}
