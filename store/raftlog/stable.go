package raftlog

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/replkv/replkv/kv"
)

// Set stores value under key and returns once it is on stable storage. The key must be 1 to 1024
// bytes long, and the value at most 1 MiB (otherwise ErrInvalid). Both are copied. Any other error
// is fatal. Set may skip the write if the value is already on stable storage.
func (l *Log) Set(key, value []byte) error {
	if len(key) == 0 || len(key) > maxStableKey || len(value) > maxStableValue {
		return fmt.Errorf("%w: the stable key (%d bytes) must be 1 to 1024 bytes long, and its value (%d bytes) must not exceed 1 MiB", ErrInvalid, len(key), len(value))
	}
	k, v := string(key), slices.Clone(value)
	return l.write("Set", func() error {
		if l.isDurable(k, v) {
			return nil
		}
		stable := map[string][]byte{k: v}
		for key, value := range l.stable() {
			if key != k {
				stable[key] = value
			}
		}
		return l.writeStable(stable)
	})
}

// isDurable reports whether this Log has itself written and synced value under key. It runs on the
// worker.
//
// A value that Open has read does not count, although Open syncs the file. If a sync of the
// previous process has failed, the value may exist only in the page cache, and Linux does not write
// it again.
func (l *Log) isDurable(key string, value []byte) bool {
	old, ok := l.stable()[key]
	return l.wroteStable && ok && slices.Equal(old, value) && (old == nil) == (value == nil)
}

// writeStable replaces the stable values.
func (l *Log) writeStable(stable map[string][]byte) error {
	first, next := l.ends()
	if err := l.writeState(l.newest(), first, next, stable); err != nil {
		return err
	}
	l.wroteStable = true
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.stable = stable
	return nil
}

// stable returns the stable values. The map is never modified: each change replaces it.
func (l *Log) stable() map[string][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.stable
}

// Get returns the value stored under key, or ErrKeyNotFound. The caller owns the value.
func (l *Log) Get(key []byte) ([]byte, error) {
	if !l.gate.Enter() {
		return nil, ErrClosed
	}
	defer l.gate.Leave()
	value, ok := l.stable()[string(key)]
	if !ok {
		return nil, ErrKeyNotFound // not wrapped, because raft compares the text
	}
	return slices.Clone(value), nil
}

// SetUint64 stores value as 8 big-endian bytes. See Set.
func (l *Log) SetUint64(key []byte, value uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns the number stored by SetUint64, or 0 and ErrKeyNotFound if there is none.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	value, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("raft log: %w: stable number %q is %d bytes long, want 8", kv.ErrCorrupt, key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
