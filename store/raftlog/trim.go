package raftlog

// This file gives disk space back: when there is little of it, and when a single store is closed.

// Trim deletes the spare files, and the oldest files of the log. It keeps the entries from keep on,
// the last tailBytes unless TrailingBytes is less, what is pinned, and what the state does not hold
// durably. It calls flush only if that frees a file. The newest file stays, unless tailBytes is
// negative. It returns the first index that is left, or 0 if the log is empty or the store is not a
// Log.
//
// Unlike the methods that raft calls, trim does not end the goroutine after an error.
func (g *Guard) Trim(keep uint64, tailBytes int64, flush func() (uint64, error)) (first uint64, err error) {
	l, ok := g.store.(*Log)
	if !ok {
		return 0, nil
	}
	g.expirePins()
	g.pins.mu.Lock()
	keep = g.pins.unpinnedLocked(max(keep, 1)-1) + 1
	g.pins.mu.Unlock()
	if _, last := l.bounds(); tailBytes < 0 && keep > last && last > 0 {
		return g.empty(l, flush)
	}
	tailBytes = min(tailBytes, g.opts.TrailingBytes)
	if keep = l.fileStart(keep, tailBytes); keep > 0 {
		durable, err := flush()
		if err != nil {
			return 0, err
		}
		keep = g.pins.beginTrim(max(min(keep, durable), 1)-1) + 1
	}
	err = l.write("trim", func() error {
		if first, last := l.bounds(); first < keep && keep <= last {
			if err := l.deletePrefix(keep, last); err != nil {
				return err
			}
		}
		return l.dropSpares()
	})
	first, _ = l.bounds()
	return first, err
}

// empty deletes all entries, if the state holds them durably. The floor stays, because the state
// fulfils it.
func (g *Guard) empty(l *Log, flush func() (uint64, error)) (first uint64, err error) {
	durable, err := flush()
	if err != nil {
		return 0, err
	}
	durable = g.pins.beginTrim(durable)
	err = l.write("trim", func() error {
		if err := l.dropSpares(); err != nil { // the new file would be one of them, and Open reads a whole file
			return err
		}
		if first, last := l.bounds(); last <= durable {
			if err := l.deleteRange(first, last); err != nil {
				return err
			}
		}
		return l.dropSpares()
	})
	first, _ = l.bounds()
	return first, err
}

// fileStart returns the first index of the newest file that begins at or before index, and at least
// tailBytes before the end. It returns 0 if no file is older than that one.
func (l *Log) fileStart(index uint64, tailBytes int64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := len(l.mu.segments) - 1; i > 0; i-- {
		s := l.mu.segments[i]
		tailBytes -= s.end
		if len(s.rows) > 0 && s.first <= index && tailBytes <= 0 {
			return s.first
		}
	}
	return 0
}

// dropSpares runs on the worker.
func (l *Log) dropSpares() error {
	for ; len(l.spares) > 0; l.spares = l.spares[1:] {
		if err := l.opts.FS.Remove(l.path(l.spares[0])); err != nil {
			return l.fail(err)
		}
	}
	return nil
}
