package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/internal/upkeep/inventory"
	"github.com/replkv/replkv/kv"
)

// record is a key that copy or import writes.
type record struct {
	key      string
	value    []byte
	lease    kv.LeaseID
	origin   string        // the cluster that has granted the lease; "" if that is not known
	ttl      time.Duration // what is left of it; 0 if that is not known
	wholeTTL time.Duration // what a keep-alive gives
	kind     leasemove.Kind
	line     int64 // of the input; 0 if it has no lines
}

func (r record) String() string {
	if r.line > 0 {
		return fmt.Sprintf("line %d", r.line)
	}
	return "key " + line(fmt.Sprintf("%.100s", r.key))
}

// loadCounts is the outcome of copy and import.
type loadCounts struct {
	Written int64 `json:"written"`
	Existed int64 `json:"existed"` // left alone because of --if-absent
	Expired int64 `json:"expired"` // left out because their lease has ended
}

func (c loadCounts) String() string {
	text := fmt.Sprintf("%d keys written", c.Written)
	if c.Existed > 0 {
		text += fmt.Sprintf(", %d left alone because they exist", c.Existed)
	}
	if c.Expired > 0 {
		text += fmt.Sprintf(", %d left out because their lease has ended", c.Expired)
	}
	return text
}

// loader writes records to a cluster.
type loader struct {
	db interface {
		kv.KV
		kv.Lessor
	}
	cluster  string // see record.origin
	related  bool   // the input may be from an ancestor of the cluster, whose leases it has inherited
	ifAbsent bool
	counts   loadCounts
	touched  inventory.Touches
	leases   loadedLeases
	drift    drift
}

// A page of records is written while the next one is read.
const (
	pageRecords = 20_000
	pageBytes   = 8 << 20
	// A lease runs from its creation, and may have only a second left. So its keys must follow soon.
	pageLeases = 1000
)

type page struct {
	records []record
	err     error // of the record after them
}

// readPages sends the records to pages, and closes it. It stops early if ctx is done.
func readPages(ctx context.Context, records iter.Seq2[record, error], pages chan<- page) {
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
		p.records, bytes = append(p.records, r), bytes+len(r.key)+len(r.value)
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

// load writes all records, and prints the outcome.
func (a *app) load(ctx context.Context, what string, l *loader, records iter.Seq2[record, error]) (err error) {
	l.leases = loadedLeases{began: time.Now(), notes: a.err}
	defer l.leases.targets.close()
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	pages, shown := make(chan page), a.progress(what, 0)
	go readPages(reading, records, pages)
	started := false
	for p := range pages {
		if err = l.write(ctx, p.records); err == nil && p.err != nil {
			err = p.err
			if started || len(p.records) > 0 {
				err = fmt.Errorf("%w; everything before that is done", err)
			}
		}
		if err != nil {
			break
		}
		started = true
		shown.show(l.counts.String)
	}
	shown.done()
	l.drift.warn(a.err)
	if l.counts.Written > 0 {
		a.warnOfIndexes(ctx, l.db, &l.touched)
	}
	err = cmp.Or(err, context.Cause(ctx))
	switch {
	case err != nil && (l.counts.Written > 0 || errors.Is(err, kv.ErrOutcomeUnknown)):
		return partial{fmt.Errorf("%w (%v)", err, l.counts)}
	case err != nil:
		return err
	case a.json:
		return a.printJSON(l.counts)
	}
	_, err = fmt.Fprintln(a.out, l.counts)
	return err
}

// write writes a page.
func (l *loader) write(ctx context.Context, records []record) error {
	leases, usable, failed := l.prepareLeases(ctx, records)
	records = slices.DeleteFunc(records[:usable], func(r record) bool { return r.lease != 0 && leases[r.lease].needless })
	l.counts.Existed += int64(usable - len(records))
	records, err := l.renew(ctx, records, leases)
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
func (l *loader) sendAll(ctx context.Context, records []record, leases map[kv.LeaseID]*pageLease) error {
	for {
		n := len(records)
		records = slices.DeleteFunc(records, func(r record) bool { return r.lease != 0 && leases[r.lease].ended })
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
		var left []record
		for _, w := range stopped.NotWritten {
			left = append(left, records[w.Number])
		}
		records = append(left, records[passed:]...)
	}
}

// send returns how many records it has passed to the bulk writer.
func (l *loader) send(ctx context.Context, records []record, leases map[kv.LeaseID]*pageLease) (passed int, err error) {
	w := kv.NewBulkWriter(ctx, l.db)
	defer func() {
		l.counts.Written += w.Counts().Written
		l.counts.Existed += w.Counts().Skipped
	}()
	var opts []kv.SetOption
	for i, r := range records {
		opts = opts[:0]
		l.touched.Add(r.key)
		if l.ifAbsent {
			opts = append(opts, kv.IfAbsent())
		}
		if r.lease != 0 {
			opts = append(opts, kv.WithLease(leases[r.lease].id))
		} else if r.ttl != 0 {
			opts = append(opts, kv.TTL(r.ttl))
		}
		if err := w.Set(r.key, r.value, opts...); err != nil {
			return i + 1, err
		}
	}
	return len(records), w.Flush()
}

func explainStop(stopped *kv.BulkError, records []record) error {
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
