package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/cmd/replkv/internal/marking"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
)

// Counts is the outcome of copy and import.
type Counts struct {
	Written int64 `json:"written"`
	Existed int64 `json:"existed"` // left alone because of --if-absent
	Expired int64 `json:"expired"` // left out because their lease has ended
	// OfIndexes counts the keys that were left out because they belong to indexes that exist.
	OfIndexes int64 `json:"ofIndexes,omitempty"`
	Locks     int64 `json:"locks,omitempty"`   // left out because they belong to locks or elections
	Deleted   int64 `json:"deleted,omitempty"` // because of --delete
}

// String returns the summary that the commands print.
func (c Counts) String() string {
	text := fmt.Sprintf("%d keys written", c.Written)
	add := func(n int64, what string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, what)
		}
	}
	add(c.Deleted, "deleted")
	add(c.Existed, "left alone because they exist")
	add(c.Expired, "left out because their lease has ended")
	add(c.OfIndexes, "left out because they belong to indexes that exist")
	add(c.Locks, "left out because they belong to locks")
	return text
}

// Loader writes records to a cluster. Set DB and Notes, call Load once, and then call Warn.
type Loader struct {
	DB interface {
		kv.KV
		kv.Lessor
	}
	Rights *secret.Rights // of the credential that DB uses, or nil
	// Cluster identifies DB's cluster, if that is known. A record from the same cluster may join
	// a lease that exists.
	Cluster string
	// Related means that the input may be from an ancestor of the cluster, whose leases the
	// cluster has inherited.
	Related  bool
	IfAbsent bool         // leave keys alone that exist
	Force    bool         // write the records of indexed tables that cannot be marked
	Notes    io.Writer    // receives notices for the user
	Progress func(Counts) // called after each page of records; may be nil
	// Check, if it is set, may refuse a page of records before any of them is written.
	Check func(context.Context, *Loader, []Record) error
	// DryRun, if it is set, receives each "put" and "delete" in place of the cluster, which is only read.
	DryRun func(event, key string)

	hasTurns atomic.Bool // keepGroups has held back a record

	counts Counts
	store  *marking.Store // DB, for the writes
	leases loadedLeases
	drift  drift

	busyWorkers  map[string]bool // see isLock
	mixedFolders sync.Map        // the folders of chunks in which the input and the cluster differ; see checkChunks
}

// A page of records is written while the next one is read.
const (
	pageRecords = 20_000
	pageBytes   = 8 << 20
	// A lease runs from its creation, and may have only a second left. So its keys must follow
	// soon.
	pageLeases = 1000
)

type page struct {
	records []Record
	err     error // of the record after them
}

// readPages sends the records to pages, and closes it. It stops early if ctx is done.
func readPages(ctx context.Context, records iter.Seq2[Record, error], pages chan<- page) {
	defer close(pages)
	var p page
	send := func() bool {
		select {
		case pages <- p:
			return true
		case <-ctx.Done():
			return false
		}
	}
	bytes := 0
	leases := map[kv.LeaseID]bool{}
	for r, err := range records {
		p.err = err
		if err != nil {
			break
		}
		p.records, bytes = append(p.records, r), bytes+len(r.Key)+len(r.Value)
		if r.lease != 0 {
			leases[r.lease] = true
		}
		if len(p.records) == pageRecords || bytes >= pageBytes || len(leases) == pageLeases {
			if !send() {
				return
			}
			p, bytes = page{}, 0
			clear(leases)
		}
	}
	send()
}

// Load writes the records in order, except as keepGroups says, and stops at the first error. If ctx is done, Load may also
// stop early without an error, so the caller must check ctx.
func (l *Loader) Load(ctx context.Context, records iter.Seq2[Record, error]) error {
	l.store = marking.New(l.DB, l.Rights, l.Force)
	l.busyWorkers = map[string]bool{}
	l.leases = loadedLeases{began: time.Now()}
	defer l.leases.targets.close()
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	pages := make(chan page)
	go readPages(reading, l.keepGroups(records), pages)
	started := false
	for p := range pages {
		if err := l.write(ctx, p.records); err != nil && l.hasTurns.Load() {
			return fmt.Errorf("%w, except for keys of a queue's groups, so repeat the whole command", err)
		} else if err != nil {
			return err
		}
		if p.err != nil {
			if started || len(p.records) > 0 {
				return fmt.Errorf("%w; everything before that is done", p.err)
			}
			return p.err
		}
		started = true
		if l.Progress != nil {
			l.Progress(l.counts)
		}
	}
	return nil
}

// Counts returns what Load has done, also after an error.
func (l *Loader) Counts() Counts { return l.counts }

// Warn reports on Notes which keys have not got the time of their record, and which indexes Force
// has bypassed.
func (l *Loader) Warn() {
	l.drift.warn(l.Notes)
	if l.store != nil { // a Copier may refuse to begin
		l.store.Warn(l.Notes)
	}
}

// findTables looks up the indexed tables of a page, and returns the records that are to be written.
func (l *Loader) findTables(ctx context.Context, records []Record) ([]Record, error) {
	keys := make([]string, len(records))
	for i, r := range records {
		keys[i] = r.Key
	}
	if err := l.store.FindImported(ctx, keys); err != nil {
		return nil, fmt.Errorf("%w; everything before %v is done", err, records[0])
	}
	records = slices.DeleteFunc(records, func(r Record) bool { return l.store.Superseded(r.Key) })
	l.counts.OfIndexes += int64(len(keys) - len(records))
	return records, nil
}

// write writes a page.
func (l *Loader) write(ctx context.Context, records []Record) error {
	all := len(records)
	records = slices.DeleteFunc(records, l.isLock)
	l.counts.Locks += int64(all - len(records))
	records, err := l.findTables(ctx, records)
	if err != nil {
		return err
	}
	if l.Check != nil {
		if err := l.Check(ctx, l, records); err != nil {
			return fmt.Errorf("%w; everything before %v is done", err, records[0])
		}
	}
	leases, usable, failed := l.prepareLeases(ctx, records)
	records = slices.DeleteFunc(records[:usable], func(r Record) bool { return r.lease != 0 && leases[r.lease].needless })
	l.counts.Existed += int64(usable - len(records))
	records, err = l.renew(ctx, records, leases)
	if err != nil {
		return err
	}
	drifting := l.drifting(ctx, records, leases)
	if err := l.sendAll(ctx, records, leases); err != nil {
		return err
	}
	for _, r := range drifting {
		if p := leases[r.lease]; !p.ended {
			l.drift.count(r, p.target)
		}
	}
	return failed
}

// sendAll writes the records. A lease may end at any moment, and then its keys are left out.
func (l *Loader) sendAll(ctx context.Context, records []Record, leases map[kv.LeaseID]*pageLease) error {
	for {
		n := len(records)
		records = slices.DeleteFunc(records, func(r Record) bool { return r.lease != 0 && leases[r.lease].ended })
		l.counts.Expired += int64(n - len(records))
		passed, err := l.send(ctx, records, leases)
		stopped, ok := errors.AsType[*kv.BulkError](err)
		if !ok {
			return err
		}
		if len(stopped.Unknown) > 0 || stopped.Refused == nil || !errors.Is(err, kv.ErrLeaseNotFound) || records[stopped.Refused.Number].lease == 0 {
			return explainStop(stopped, records)
		}
		refused := records[stopped.Refused.Number]
		if err := l.lost(ctx, leases[refused.lease], refused); err != nil {
			return err
		}
		l.findEnded(ctx, leases)
		var left []Record
		for _, w := range stopped.NotWritten {
			left = append(left, records[w.Number])
		}
		records = append(left, records[passed:]...)
	}
}

// send returns how many records it has passed to the bulk writer.
func (l *Loader) send(ctx context.Context, records []Record, leases map[kv.LeaseID]*pageLease) (passed int, err error) {
	if l.DryRun != nil {
		written := l.toWrite(ctx, records)
		l.counts.Existed += int64(len(records) - len(written))
		for _, r := range written {
			l.counts.Written++
			l.DryRun("put", r.Key)
		}
		return len(records), nil
	}
	if err := l.checkChunks(ctx, records); err != nil {
		return 0, err
	}
	w := kv.NewBulkWriter(ctx, blobStore{l.store, l})
	defer func() {
		l.counts.Written += w.Counts().Written
		l.counts.Existed += w.Counts().Skipped
	}()
	var opts []kv.SetOption
	for i, r := range records {
		opts = opts[:0]
		if l.IfAbsent {
			opts = append(opts, kv.IfAbsent())
		}
		if r.lease != 0 {
			opts = append(opts, kv.WithLease(leases[r.lease].id))
		} else if r.ttl != 0 {
			opts = append(opts, kv.TTL(r.ttl))
		}
		if err := w.Set(r.Key, r.Value, opts...); err != nil {
			return i + 1, err
		}
	}
	return len(records), w.Flush()
}

func explainStop(stopped *kv.BulkError, records []Record) error {
	undone := slices.Concat(stopped.NotWritten, stopped.Unknown)
	if stopped.Refused != nil {
		return fmt.Errorf("%v: %w; everything before that is done", records[stopped.Refused.Number], stopped.Err)
	}
	if len(undone) == 0 {
		return stopped.Err
	}
	first := slices.MinFunc(undone, func(a, b kv.BulkWrite) int { return cmp.Compare(a.Number, b.Number) })
	return fmt.Errorf("%w; everything before %v is done", stopped.Err, records[first.Number])
}
