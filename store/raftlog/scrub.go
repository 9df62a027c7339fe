package raftlog

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// Scrub verifies the log's files on the disk while the log is in use. It returns kv.ErrCorrupt if
// one is damaged, which Damage then remembers. It calls read with the size of each file that it has
// read, and ends if read returns an error.
func (l *Log) Scrub(read func(bytes int64) error) error {
	l.mu.Lock()
	segments := slices.Clone(l.mu.segments)
	l.mu.Unlock()
	for _, s := range segments {
		n, err := l.scrubFile(s)
		if err == nil {
			err = read(n)
		}
		if err != nil {
			return err
		}
	}
	return l.Damage()
}

// scrubFile records the damage in a file that is still part of the log, and returns how much it has
// read.
func (l *Log) scrubFile(s *segment) (int64, error) {
	if !l.gate.Enter() {
		return 0, ErrClosed
	}
	defer l.gate.Leave()
	l.mu.Lock()
	if s.removed {
		l.mu.Unlock()
		return 0, nil
	}
	s.readers++
	end, growing := s.end, s == l.mu.segments[len(l.mu.segments)-1]
	l.mu.Unlock()
	defer l.release(s)
	f, err := disk.OpenUncached(l.opts.FS, l.path(s.name()))
	var b []byte
	if err == nil {
		var r io.Reader = f // an older file may have whole frames after its end, which Open reads, too
		if growing {
			r = io.LimitReader(f, end)
		}
		b, err = io.ReadAll(r)
		err = errors.Join(err, f.Close())
	}
	if disk.NoResources(err) {
		return 0, err
	}
	if err == nil {
		err = verifyFile(b, s.salt, end)
	}
	if err != nil {
		l.damaged(s, err)
	}
	return int64(len(b)), nil
}

// verifyFile returns an error unless b contains intact frames up to end.
func verifyFile(b []byte, salt uint64, end int64) error {
	s := &segment{salt: salt}
	if _, _, err := s.load(b); err != nil {
		return err
	}
	if s.end < end {
		return fmt.Errorf("the frame at offset %d is damaged", s.end)
	}
	return s.checkFrom(s.first, b)
}

func (l *Log) damaged(s *segment, err error) {
	if !errors.Is(err, kv.ErrCorrupt) {
		err = fmt.Errorf("%w: %v", kv.ErrCorrupt, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.damage = fmt.Errorf("%s: %w", l.path(s.name()), err)
}

// Damage returns the damage that is known in one of the log's files, or nil. The next entry after
// damage begins a new file.
func (l *Log) Damage() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.mu.segments {
		if s.damage != nil {
			return s.damage
		}
	}
	return nil
}

// Tolerate changes what GetLog does with a damaged entry up to the index that applied returns:
// instead of failing the log, it records the Damage and returns raft.ErrLogNotFound, as if the
// entry had been deleted. Call it before the log is in use.
func (l *Log) Tolerate(applied func() uint64) { l.applied = applied }

// DropDamaged deletes the beginning of the log, including all damaged files. It does nothing unless
// the entry at index keep, and all later ones, would remain.
func (l *Log) DropDamaged(keep uint64) error {
	return l.write("DropDamaged", func() error {
		l.mu.Lock()
		first, last := l.mu.first, l.mu.last
		var intact uint64
		for _, s := range slices.Backward(l.mu.segments) {
			if s.damage != nil {
				break
			}
			if len(s.rows) > 0 {
				intact = s.first
			}
		}
		l.mu.Unlock()
		if intact == 0 || intact > keep {
			return nil
		}
		return l.deletePrefix(max(first, intact), last)
	})
}
