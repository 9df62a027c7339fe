package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// This file removes damage from a closed log, if the state machine no longer needs the entries that
// it affects.

// damageError is a kv.ErrCorrupt from Open or GetLog. replkv finds its methods with errors.As, so
// they also work for a log that the application has opened with its own options, or has wrapped.
type damageError struct {
	error
	dir  string
	opts Options
}

func (e *damageError) Unwrap() error { return e.error }

// withRemedy returns err as a damageError if it reports damage.
func (l *Log) withRemedy(err error) error {
	if !errors.Is(err, kv.ErrCorrupt) {
		return err
	}
	return &damageError{err, l.dir, l.opts}
}

// withRemains locks the log's directory, and calls fn with what is intact in it.
func (e *damageError) withRemains(applied uint64, fn func(*Log, *remains) error) error {
	lock, err := disk.Lock(e.opts.FS, e.dir)
	if err != nil {
		return err
	}
	l := &Log{opts: e.opts, dir: e.dir}
	r, err := l.readRemains(applied)
	if err == nil {
		err = fn(l, r)
	}
	return errors.Join(err, lock.Close())
}

// entryReader is the part of a raft.LogStore that reads.
type entryReader = interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, entry *raft.Log) error
}

// Remains returns the intact entries that continue a state at the index applied. complete is false
// if they end at damage. It changes no file. The log must be closed.
func (e *damageError) Remains(applied uint64) (entries entryReader, complete bool, err error) {
	err = e.withRemains(applied, func(_ *Log, r *remains) error {
		entries, complete = r, !r.incomplete
		return nil
	})
	return entries, complete, err
}

// Salvage deletes the beginning of the log, including all damage. The state must be durable up to
// the entry with the given index and term. Salvage returns false and changes nothing if a later
// entry may be lost, or if neither the log nor the floor proves the term and the vote. The log must
// be closed.
func (e *damageError) Salvage(index, term uint64, floor *Floor) (ok bool, err error) {
	err = e.withRemains(index, func(l *Log, r *remains) error {
		if r.incomplete || (r.staleStable && !floor.intact) {
			return nil
		}
		// A crash during the installation of a snapshot can leave a log that conflicts with the
		// state. Without the state's own entry, it takes other evidence that this log does not.
		if first, _ := r.FirstIndex(); first == index+1 && floor.State().Applied <= index {
			var entry raft.Log
			if err := r.GetLog(first, &entry); err != nil || entry.Term != term {
				return err
			}
		}
		l.mu.stable = r.stable
		if r.staleStable {
			l.mu.stable = raised(r.stable, floor.State())
		}
		ok = true
		return l.keepOnly(r)
	})
	return ok && err == nil, err
}

// raised returns the stable values with at least the floor's term and vote. raft acts on neither
// before the floor has it.
func raised(stable map[string][]byte, s FloorState) map[string][]byte {
	out := map[string][]byte{}
	maps.Copy(out, stable)
	raise := func(key string, to uint64) bool {
		if old := out[key]; to == 0 || (len(old) == 8 && binary.BigEndian.Uint64(old) > to) {
			return false
		}
		out[key] = binary.BigEndian.AppendUint64(nil, to)
		return true
	}
	raise(keyCurrentTerm, s.Term)
	if raise(keyLastVoteTerm, s.VoteTerm) && cutCandidate(string(out[keyLastVoteCand])) != s.Candidate {
		out[keyLastVoteCand] = []byte(s.Candidate)
	}
	return out
}

// keepOnly reduces the files to r. After a crash between two steps, the log is either intact or can
// be salvaged again.
func (l *Log) keepOnly(r *remains) error {
	first, _ := r.FirstIndex()
	next := uint64(0)
	if first > 0 {
		next = lastOf(r.runs) + 1
	}
	l.mu.segments = r.files
	s, err := l.begin(first, next)
	if err != nil {
		return err
	}
	if err := s.file.Close(); err != nil {
		return err
	}
	for _, file := range r.files {
		if first > 0 && slices.Contains(r.runs, file) {
			continue
		}
		// Each removal is durable before the next, because a file can invalidate entries of the
		// older ones.
		if err := errors.Join(l.opts.FS.Remove(l.path(file.name())), disk.SyncDir(l.opts.FS, l.dir)); err != nil {
			return err
		}
	}
	if first == 0 {
		return nil
	}
	return l.rewrite(r.runs[0], r)
}

// rewrite replaces the file of s with one that has only the entries of s.
func (l *Log) rewrite(s *segment, r *remains) error {
	entries := make([]byte, frameHeadBytes)
	for index := s.first; index < s.next(); index++ {
		row, err := r.row(index)
		if err != nil {
			return err
		}
		entries = append(entries, row...)
	}
	fs, temporary := l.opts.FS, l.path(sparePrefix+"salvaged")
	file, err := fs.Create(temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	fresh := &segment{salt: s.salt, file: file}
	if err = l.writeState(fresh, s.first, s.first, l.stable()); err == nil {
		err = l.writeFrame(fresh, frame{kind: frameEntries, first: s.first, next: s.first}, entries)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return errors.Join(fs.Rename(temporary, l.path(s.name())), disk.SyncDir(fs, l.dir))
}

// remains is what is intact in a damaged log, from the point of view of a state at the index
// applied.
type remains struct {
	log     *Log
	applied uint64
	files   []*segment // all of them; none is open
	// runs are the files with the consecutive entries that follow the last damage that the state
	// covers. Only the first can also contain that damage.
	runs        []*segment
	first, next uint64 // as in a frame
	skipped     bool   // damage follows the last entry or frame that was read
	incomplete  bool   // runs ends at damage that may hide entries after applied
	stable      map[string][]byte
	staleStable bool // damage may hide newer stable values

	loaded  *segment // the file that content belongs to
	content []byte
}

func (l *Log) readRemains(applied uint64) (r *remains, err error) {
	r = &remains{log: l, applied: applied, staleStable: true}
	if r.files, err = l.list(); err != nil {
		return nil, err
	}
	for _, s := range r.files {
		if err := r.readFrames(s); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name(), err)
		}
	}
	return r, nil
}

func (r *remains) read(s *segment) (_ []byte, err error) {
	if r.loaded != s {
		r.loaded = nil
		if r.content, err = disk.ReadFile(r.log.opts.FS, r.log.path(s.name()), 1<<32); err != nil {
			return nil, err
		}
		r.loaded = s
	}
	return r.content, nil
}

// readFrames reads a file. Like Open, it takes damage in the last frame for an interrupted write.
func (r *remains) readFrames(s *segment) error {
	b, err := r.read(s)
	if err != nil {
		return err
	}
	for expected, at := int64(0), findFrame(b, s.salt, 0); at >= 0; {
		if at != expected {
			r.skipped, r.staleStable = true, true
		}
		f, _ := readHead(b, s.salt, at)
		end := at + frameHeadBytes + int64(f.length)
		following := findFrame(b, s.salt, end)
		if following < 0 && new(segment).checkFrame(&f, at, b[:end]) != nil && f.kind <= frameEntries {
			return nil
		}
		r.continueAt(f.next)
		r.first = f.first
		switch f.kind {
		case frameState:
			stable, err := decodeState(b[at+frameHeadBytes : end])
			r.skipped, r.staleStable = err != nil, err != nil
			if err == nil {
				r.stable = stable
			}
		case frameEntries:
			r.readRows(s, f.next, at+frameHeadBytes, b[:end])
		default:
			return fmt.Errorf("%w: unknown frame kind %d", kv.ErrFormatTooNew, f.kind)
		}
		expected, at = end, following
	}
	return nil
}

// checkFrame verifies the frame at the end of b. s must be empty.
func (s *segment) checkFrame(f *frame, at int64, b []byte) error {
	return cmp.Or(s.loadFrame(new(content), f, at, b), s.checkFrom(s.first, b))
}

// readRows reads the rows from offset at to the end of b. A row's checksum covers its index, so the
// rows after a damaged one are valid if their checksums match.
func (r *remains) readRows(s *segment, index uint64, at int64, b []byte) {
	for ; at < int64(len(b)); index++ {
		row, err := firstRow(b[at:])
		if err != nil {
			r.skipped = true
			return
		}
		if checkEntry(index, row) != nil {
			r.skipped = true
		} else {
			r.addRow(s, index, at)
		}
		at += int64(len(row))
	}
}

// addRow records the valid row at offset at, unless entries before it are missing.
func (r *remains) addRow(s *segment, index uint64, at int64) {
	r.continueAt(index)
	if r.incomplete {
		return
	}
	if len(s.rows) == 0 {
		s.first = index
		r.runs = append(r.runs, s)
	}
	s.rows = append(s.rows, uint32(at))
	r.next = index + 1
}

// continueAt records that index is the log's next entry.
func (r *remains) continueAt(index uint64) {
	broken := r.skipped || r.incomplete || index > r.next
	if r.incomplete = broken && index > r.applied+1; broken && !r.incomplete {
		r.runs, _ = cut(r.runs, 0)
	} else if index < r.next {
		r.runs, _ = cut(r.runs, index)
	}
	r.next, r.skipped = index, false
}

func (r *remains) FirstIndex() (uint64, error) {
	if last := lastOf(r.runs); last == 0 || r.first > last {
		return 0, nil
	}
	return max(r.first, r.runs[0].first), nil
}

func (r *remains) LastIndex() (uint64, error) {
	if first, _ := r.FirstIndex(); first == 0 {
		return 0, nil
	}
	return lastOf(r.runs), nil
}

func (r *remains) GetLog(index uint64, entry *raft.Log) error {
	row, err := r.row(index)
	if err == nil {
		decodeEntry(index, row, entry)
	}
	return err
}

func (r *remains) row(index uint64) ([]byte, error) {
	i := slices.IndexFunc(r.runs, func(s *segment) bool { return s.first <= index && index < s.next() })
	if i < 0 {
		return nil, raft.ErrLogNotFound
	}
	s := r.runs[i]
	b, err := r.read(s)
	if err != nil {
		return nil, err
	}
	row, err := firstRow(b[min(int(s.rows[index-s.first]), len(b)):])
	if err != nil {
		return nil, err
	}
	return row, checkEntry(index, row)
}
