package raftlog

import "github.com/hashicorp/raft"

// FirstIndex implements raft.LogStore.
func (g *Guard) FirstIndex() (index uint64, err error) {
	err = g.read("FirstIndex", func() error {
		index, err = g.store.FirstIndex()
		return err
	})
	return index, err
}

// LastIndex implements raft.LogStore.
func (g *Guard) LastIndex() (index uint64, err error) {
	err = g.read("LastIndex", func() error {
		index, err = g.store.LastIndex()
		return err
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (g *Guard) GetLog(index uint64, entry *raft.Log) error {
	return g.read("GetLog", func() error { return g.store.GetLog(index, entry) })
}

// StoreLog implements raft.LogStore.
func (g *Guard) StoreLog(entry *raft.Log) error {
	err := g.write("StoreLog", func() error { return g.store.StoreLog(entry) })
	if err == nil && g.floorWriter != nil {
		g.floorWriter.stored(entry)
	}
	return err
}

// StoreLogs implements raft.LogStore.
func (g *Guard) StoreLogs(entries []*raft.Log) error {
	err := g.write("StoreLogs", func() error { return g.store.StoreLogs(entries) })
	if err == nil && g.floorWriter != nil && len(entries) > 0 {
		g.floorWriter.stored(entries[len(entries)-1])
	}
	return err
}

// DeleteRange implements raft.LogStore. If the range is a prefix of the log, it may delete less
// than requested: see [GuardOptions] and [Guard.Pin]. Before it deletes the end of the log, it
// lowers the floor.
func (g *Guard) DeleteRange(low, high uint64) error {
	first, err := g.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.LastIndex()
	if err != nil {
		return err
	}
	// A range that reaches the end must not be shortened, because raft uses it to remove a conflict,
	// or to empty the log after restoring a snapshot.
	if low <= first && first <= high && high < last {
		if err := g.read("DeleteRange", func() error { high = g.clamp(first, high); return nil }); err != nil {
			return err
		}
		if high < first {
			return nil
		}
	}
	if last > 0 && low <= last && high >= last {
		if err := g.keepCut(first, low); err != nil {
			return err
		}
	}
	return g.write("DeleteRange", func() error { return g.store.DeleteRange(low, high) })
}

// IsMonotonic returns the result of the store's own method, or false if the store has no such
// method.
func (g *Guard) IsMonotonic() bool {
	m, ok := g.store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// Set implements raft.StableStore. It also writes votes to the floor before it returns.
func (g *Guard) Set(key, value []byte) error {
	if err := g.write("Set", func() error { return g.store.Set(key, value) }); err != nil {
		return err
	}
	return g.keepVote(key, value)
}

// Get implements raft.StableStore.
func (g *Guard) Get(key []byte) (value []byte, err error) {
	value, err = g.get(key)
	if err == nil && string(key) == keyLastVoteCand && g.tornVote.Load() {
		return []byte(noCandidate), nil
	}
	return value, err
}

func (g *Guard) get(key []byte) (value []byte, err error) {
	err = g.read("Get", func() error {
		value, err = g.store.Get(key)
		return err
	})
	return value, err
}

// SetUint64 implements raft.StableStore. It also writes terms to the floor before it returns.
func (g *Guard) SetUint64(key []byte, value uint64) error {
	if err := g.write("SetUint64", func() error { return g.store.SetUint64(key, value) }); err != nil {
		return err
	}
	return g.keepTerm(key, value)
}

// GetUint64 implements raft.StableStore.
func (g *Guard) GetUint64(key []byte) (value uint64, err error) {
	err = g.read("GetUint64", func() error {
		value, err = g.store.GetUint64(key)
		return err
	})
	return value, err
}
