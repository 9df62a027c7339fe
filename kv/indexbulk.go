package kv

import "context"

// IndexedWriter loads any number of records into an IndexedTable, and maintains its indexes. It
// behaves like a BulkWriter. A record that violates a unique index stops it: the *BulkError names
// that record, and wraps a *UniqueError.
type IndexedWriter[T any] struct {
	table IndexedTable[T]
	p     *pipeline[bulkRecord[T]]
}

type bulkRecord[T any] struct {
	*recordWrite[T]
	reads []string // the keys of the record and of its unique rows
}

// BulkWriter returns a writer for the table. See NewBulkWriter for the meaning of ctx.
func (t IndexedTable[T]) BulkWriter(ctx context.Context) *IndexedWriter[T] {
	return &IndexedWriter[T]{t, newPipeline(ctx, func(batch []*queued[bulkRecord[T]]) error { return t.commitRecords(ctx, batch) })}
}

// rowOverhead is added to the size of each row, so that a batch of tiny rows does not have more
// steps than a transaction may have by default.
const rowOverhead = 32

// Set adds a write that stores value under key. See BulkWriter.Set.
func (w *IndexedWriter[T]) Set(key string, value T, opts ...SetOption) error {
	if _, err := bulkOptions(key, opts); err != nil {
		return w.p.refuse(key, err)
	}
	write, err := w.table.newWrite(key, value, opts)
	if err != nil {
		return w.p.refuse(key, err)
	}
	reads := []string{w.table.Prefix + key}
	size := len(reads[0]) + len(write.raw) + rowOverhead
	for _, x := range w.table.Indexes {
		x := w.table.bind(x)
		for _, value := range x.values(write.value) {
			row, content := x.row(value, key)
			size += len(row) + len(content) + rowOverhead
			if x.Unique {
				reads = append(reads, row)
			}
		}
	}
	return w.p.add(key, bulkRecord[T]{write, reads}, size, reads...)
}

// Delete adds a write that deletes key and its index rows.
func (w *IndexedWriter[T]) Delete(key string) error {
	if key == "" {
		return w.p.refuse(key, errEmptyKey)
	}
	full := w.table.Prefix + key
	return w.p.add(key, bulkRecord[T]{&recordWrite[T]{key: key, delete: true}, []string{full}}, len(full)+rowOverhead, full)
}

// Flush waits until all writes are complete. See BulkWriter.Flush.
func (w *IndexedWriter[T]) Flush() error { return w.p.flush() }

// Counts returns the progress so far. Any goroutine may call it at any time.
func (w *IndexedWriter[T]) Counts() BulkCounts { return w.p.progress() }

func (t IndexedTable[T]) commitRecords(ctx context.Context, batch []*queued[bulkRecord[T]]) error {
	writes, likely := make([]*recordWrite[T], len(batch)), []string{t.listKey()}
	for i, q := range batch {
		writes[i], likely = q.write.recordWrite, append(likely, q.write.reads...)
	}
	release, err := t.ttlLeases(ctx, writes...)
	defer release()
	if err != nil {
		return err
	}
	skipped := make([]bool, len(batch))
	commit := func(mode deletionMode) error {
		return updateMany(ctx, t.Store, len(batch), likely, func(tx *Tx) error {
			indexes, err := t.maintained(tx)
			for i := 0; i < len(writes) && err == nil; i++ {
				if writes[i].delete {
					writes[i].mode = mode
				}
				_, skipped[i], err = t.apply(tx, indexes, writes[i])
			}
			return err
		})
	}
	err = t.evenIfFull(ctx, func(mode deletionMode) error {
		if len(writes) != 1 { // the pipeline divides a batch that is too large
			return commit(mode)
		}
		return t.evenIfCopied(ctx, writes[0], func() error { return commit(mode) })
	})
	for i, q := range batch {
		q.skipped = err == nil && skipped[i]
	}
	return err
}
