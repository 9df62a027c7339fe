package kvimpl

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file decides when a client's Update asks for a turn, and on which key. line.go has the
// member's side.

const (
	// lossesBeforeLine is how often an Update loses before it asks for a turn. Only its second
	// run shows which key has changed, and most Updates win that run.
	lossesBeforeLine = 2
	// maxSuspects limits the reads of each kind among which an Update looks for the contended key.
	maxSuspects = 64
)

// Line is a client's access to the Lines of the cluster.
type Line interface {
	// AwaitTurn waits for a turn. The error is errors.ErrUnsupported if the member has no lines.
	AwaitTurn(ctx context.Context, req TurnRequest) (Turn, error)
}

// TurnRequest describes an Update that keeps losing.
type TurnRequest struct {
	Key  string        // that it competes for
	Run  time.Duration // how long it takes to read and commit
	Lost kv.Revision   // the snapshot of a turn in which it has just lost, or 0
}

// Turn is the state on which an Update should run next.
type Turn struct {
	Revision kv.Revision // 0 if the member has ended the wait without a turn
	Item     kv.Item     // the key at that revision; zero if the member has not sent it
}

// ItemCache is a snapshot that can answer a Get with an item that its caller already has.
type ItemCache interface {
	Keep(item kv.Item)
}

// loser is the state of a client's Update after its first conflict. Its methods do nothing if it is nil.
type loser struct {
	line     Line // nil once the member has refused
	shortest time.Duration

	key  string // of the turn; "" if the Update has none
	turn Turn

	previous kv.Revision // the snapshot of the previous run
	// These describe the current run.
	began    time.Time
	snapshot kv.Revision
	changed  []kv.Range // the reads that have found an item newer than previous
	scans    []kv.Range
}

// newLoser returns nil if line is nil. snapshot is that of the first run.
func newLoser(line Line, snapshot kv.Revision) *loser {
	if line == nil {
		return nil
	}
	return &loser{
		line:     line,
		shortest: maxRun,
		previous: snapshot,
	}
}

// begin is called before each further run. at is the revision of snap, or 0 if that is Deferred.
func (l *loser) begin(snap kv.Snapshot, at kv.Revision) {
	if l == nil {
		return
	}
	l.began = time.Now()
	l.snapshot = at
	l.changed = l.changed[:0]
	l.scans = l.scans[:0]
	if k, ok := snap.(ItemCache); ok && l.turn.Item.Key != "" && l.turn.Revision == l.snapshot {
		k.Keep(l.turn.Item)
	}
}

// noteRevision records the revision at which the run has read. rev is 0 if it has read nothing.
func (l *loser) noteRevision(rev kv.Revision) {
	if l != nil && rev != 0 {
		l.snapshot = rev
	}
}

// onlyReads reports whether txn has lost because of keys that it does not write. It then gets no turn.
func (l *loser) onlyReads(txn *kv.Txn) bool {
	return l != nil && txn != nil && l.contended(txn) == ""
}

// noteGot records the result of a Get.
func (l *loser) noteGot(key string, item *kv.Item) {
	if l != nil && item.ModRevision > l.previous {
		l.changed = suspect(l.changed, kv.Key(key))
	}
}

// noteScan records that a scan begins.
func (l *loser) noteScan(r kv.Range) {
	if l != nil {
		l.scans = suspect(l.scans, r)
	}
}

// noteScanned records an item that the scan of r has found.
func (l *loser) noteScanned(r kv.Range, item *kv.Item) {
	if l != nil && item.ModRevision > l.previous {
		l.changed = suspect(l.changed, r)
	}
}

func suspect(list []kv.Range, r kv.Range) []kv.Range {
	if len(list) >= maxSuspects || slices.Contains(list, r) {
		return list
	}
	return append(list, r)
}

// contended returns the key that the run's Update competes for, or "". That key has changed since
// the previous run, and txn writes it too. Updates that only read a key do not conflict with each
// other, so they need no turns. A range is represented by its first key. A scan cannot see deletions,
// so each scan counts as changed.
func (l *loser) contended(txn *kv.Txn) string {
	for _, r := range slices.Concat(l.changed, l.scans) {
		writes := func(op kv.Op) bool { return r.Contains(firstKey(op.Range)) }
		if slices.ContainsFunc(txn.Then, writes) {
			return firstKey(r)
		}
	}
	return ""
}

// lost records that txn has conflicted, and waits for a turn if one is due. It returns the revision
// that the next run must see, or 0 if the Update has no turn.
func (l *loser) lost(ctx context.Context, txn *kv.Txn) kv.Revision {
	if l == nil || l.line == nil || txn == nil {
		return 0
	}
	l.shortest = min(l.shortest, time.Since(l.began))
	l.previous = l.snapshot
	req := TurnRequest{
		Key:  l.contended(txn),
		Run:  l.shortest,
		Lost: l.turn.Revision,
	}
	l.key = ""
	l.turn = Turn{}
	if req.Key == "" {
		return 0
	}
	turn, err := l.line.AwaitTurn(ctx, req)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, kv.ErrPermissionDenied) {
		l.line = nil
	}
	if err != nil || turn.Revision == 0 { // a turn is only advice, and the next run meets any error that matters
		return 0
	}
	l.key = req.Key
	l.turn = turn
	return turn.Revision
}

// marked adds the mark of a turn to txn, if the Update has one. The mark is a last condition, which says
// that the turn's key is no newer than the snapshot. It tells all members that txn is a holder's, even
// if another Update has the same snapshot.
func (l *loser) marked(txn kv.Txn) kv.Txn {
	if l == nil || l.key == "" {
		return txn
	}
	txn.If = append(slices.Clip(txn.If), kv.Compare{
		Range:  kv.Key(l.key),
		Target: kv.TargetModRevision,
		Is:     kv.Less,
		Number: int64(l.snapshot) + 1,
	})
	return txn
}

// markOf returns what marked has added to txn.
func markOf(txn *kv.Txn) (key string, snapshot kv.Revision, ok bool) {
	if len(txn.If) < 2 {
		return "", 0, false
	}
	c := &txn.If[len(txn.If)-1]
	if c.Target != kv.TargetModRevision || c.Is != kv.Less {
		return "", 0, false
	}
	key, ok = c.Range.Single()
	return key, kv.Revision(c.Number - 1), ok
}
