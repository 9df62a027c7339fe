package raftlog

// Verify reads all entries and returns kv.ErrCorrupt if any of them is damaged. A damaged
// entry does not put the log into a failed state. Call Verify after Open and before starting raft.
func (l *Log) Verify() error {
	if !l.gate.Enter() {
		return ErrClosed
	}
	defer l.gate.Leave()
	first, _ := l.bounds()
	var b []byte
	for _, s := range l.mu.segments {
		var err error
		if b, err = s.readFile(b); err == nil {
			err = s.checkFrom(max(first, s.first), b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
