package kv

// This file decides how many index rows a search reads at a time. Each scan of rows costs a client a
// request, and limits its batches of records. But a loop may end at any record, and the rows after
// that were read in vain.

const (
	// searchRows is how many rows a search reads at first, and how many records a prefetcher holds.
	searchRows = 64
	// maxSearchRows limits the later scans.
	maxSearchRows = 1024
	// searchRowBytes is the size that a scan of more than searchRows rows aims at. If the rows turn
	// out to be longer than the previous ones, the scan ends at twice that size.
	searchRowBytes = 128 << 10
)

func rowBytes(row *Item) int { return len(row.Key) + len(row.Value) }

// scanRows reads up to s.size rows. If they take too much memory, it lowers s.size to the number
// that it has read.
func (s *indexSearch[T]) scanRows() ([]Item, error) {
	var read struct { // one variable takes one allocation
		rows  []Item
		bytes int
	}
	read.rows = make([]Item, 0, min(s.size, searchRows/2))
	for row, err := range s.tx.Scan(s.rows, s.rowOptions(s.size)) {
		if err != nil {
			return nil, err
		}
		read.rows = append(read.rows, row)
		read.bytes += rowBytes(&row)
		if len(read.rows) >= searchRows && read.bytes >= 2*searchRowBytes {
			s.size = len(read.rows)
			break
		}
	}
	return read.rows, nil
}

// rowOptions passes the caller's options on to a scan of size rows, except those that the search has applied.
func (s *indexSearch[T]) rowOptions(size int) ScanOption {
	return scanOption(func(o *ScanOptions) {
		*o = s.opts
		o.ReadOptions = ReadOptions{}
		o.ReadAt = nil
		o.Limit = size
	})
}

// sizeAfter returns how many rows to read after these, if the search has yielded found records.
//
// More than searchRows help only a store that reads the records in batches. An Update never reads
// more, because it depends on each row that it has scanned, and would conflict more often.
func (s *indexSearch[T]) sizeAfter(rows []Item, found int) int {
	if len(rows) < searchRows || s.root.updates() || s.root.loop.Batches() == 0 {
		return min(2*len(rows), searchRows)
	}
	bytes := 0
	for i := range rows {
		bytes += rowBytes(&rows[i])
	}
	size := min(searchRowBytes*len(rows)/bytes, maxSearchRows)
	if s.opts.Limit > 0 {
		size = min(size, s.opts.Limit-found)
	}
	return max(size, searchRows)
}
