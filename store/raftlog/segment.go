package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// segment is one of the log's files. The log appends to the newest file. It starts a new file when
// the newest one is full, and also when the end of the log is deleted, so that valid entries are
// never overwritten. Entries at or after the index where a later file begins are no longer valid.
type segment struct {
	number uint64 // determines the order of the files
	salt   uint64 // salt of its frames, which distinguishes them from old ones if the file was reused
	file   vfs.File
	size   int64 // of the file; used only by writers
	reused bool  // the file may have frames of an earlier segment

	// Log.mu protects the fields below.
	first   uint64   // the index of the first entry
	rows    []uint32 // offset of each entry's row
	end     int64    // end of the last frame, or of the last entry that is still valid
	readers int
	damage  error // see Log.Damage
	removed bool  // whether the last reader has to close and delete the file
}

const (
	// sparePrefix marks files that are kept for reuse. Overwriting a file is faster than growing one,
	// because the file system does not have to allocate blocks, or record that they contain data.
	sparePrefix = "spare-"
	// maxSpares is how many files one snapshot usually removes from the log.
	maxSpares = 4
)

func segmentName(number, salt uint64) string { return fmt.Sprintf("%08d-%016x.log", number, salt) }

func (s *segment) name() string { return segmentName(s.number, s.salt) }

// parseName parses a file name. The file of the returned segment is not open.
func parseName(name string) (*segment, bool) {
	s := &segment{}
	n, err := fmt.Sscanf(name, "%d-%x.log", &s.number, &s.salt)
	return s, n == 2 && err == nil && s.name() == name
}

// next returns the index that follows the segment's last entry.
func (s *segment) next() uint64 { return s.first + uint64(len(s.rows)) }

// cut drops the entries from index onwards.
func (s *segment) cut(index uint64) {
	if len(s.rows) > 0 && index < s.next() {
		n := max(index, s.first) - s.first
		s.end = int64(s.rows[n])
		s.rows = s.rows[:n]
	}
}

// add records the file offsets of a frame's rows. at is the frame's offset, and index is the log
// index of its first row.
func (s *segment) add(index uint64, at int64, rows [][]byte) {
	if len(s.rows) == 0 {
		s.first = index
	}
	at += frameHeadBytes
	for _, row := range rows {
		s.rows = append(s.rows, uint32(at))
		at += int64(len(row))
	}
}

// content is what a segment records about the log.
type content struct {
	begins uint64 // frame.next of the first frame
	first  uint64 // frame.first of the last frame
	stable map[string][]byte
}

// load reads the segment from b, which contains its file. It ignores a frame at the end that was
// cut short by a crash. If this is the first frame, the file was never used, and ok is false.
func (s *segment) load(b []byte) (c content, ok bool, err error) {
	at, newest := int64(0), uint64(0) // offset of the current frame, and the first entry in the last frame with entries
	for {
		f, found := readHead(b, s.salt, at)
		if !found {
			break
		}
		end := at + frameHeadBytes + int64(f.length)
		if err := s.loadFrame(&c, &f, at, b[:end]); errors.Is(err, kv.ErrFormatTooNew) {
			return c, false, err
		} else if err != nil {
			break
		}
		if f.kind == frameEntries {
			_, follows := readHead(b, s.salt, end)
			if !follows && s.checkFrom(f.next, b[:end]) != nil {
				s.cut(f.next)
				break
			}
			newest = f.next
		}
		if at == 0 {
			c.begins = f.next
		}
		c.first, at = f.first, end
	}
	s.end = at
	// Each frame was synced before the next one was written, so a damaged frame that is followed by
	// another one cannot be a torn write.
	if later := findFrame(b, s.salt, at+1); later >= 0 {
		return c, false, fmt.Errorf("%w: the frame at offset %d is damaged, but an intact one follows at %d", kv.ErrCorrupt, at, later)
	}
	if newest > 0 {
		err = s.checkFrom(newest, b[:at])
	}
	return c, at > 0, err
}

// loadFrame reads the frame at the end of b.
func (s *segment) loadFrame(c *content, f *frame, at int64, b []byte) error {
	switch body := b[at+frameHeadBytes:]; f.kind {
	case frameState:
		stable, err := decodeState(body)
		if err != nil {
			return err
		}
		c.stable = stable
		return nil
	case frameEntries:
		rows, err := splitRows(body)
		if err == nil && len(s.rows) > 0 && f.next != s.next() {
			err = fmt.Errorf("%w: entry %d follows entry %d", kv.ErrCorrupt, f.next, s.next()-1)
		}
		if err != nil {
			return err
		}
		s.add(f.next, at, rows)
		return nil
	}
	return fmt.Errorf("%w: unknown frame kind %d", kv.ErrFormatTooNew, f.kind)
}

// checkFrom verifies the rows from index onwards. b contains the file.
func (s *segment) checkFrom(index uint64, b []byte) error {
	for ; index < s.next(); index++ {
		row, err := firstRow(b[s.rows[index-s.first]:])
		if err == nil {
			err = checkEntry(index, row)
		}
		if err != nil {
			return fmt.Errorf("raft log: entry %d: %w", index, err)
		}
	}
	return nil
}

// findFrame returns the offset of the first frame at or after offset from, or -1.
func findFrame(b []byte, salt uint64, from int64) int64 {
	mark := binary.BigEndian.AppendUint64(nil, salt)
	for from < int64(len(b)) {
		i := bytes.Index(b[from:], mark)
		if i < 0 {
			break
		}
		from += int64(i)
		if _, ok := readHead(b, salt, from); ok {
			return from
		}
		from++
	}
	return -1
}

func splitRows(b []byte) (rows [][]byte, err error) {
	for len(b) > 0 {
		row, err := firstRow(b)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
		b = b[len(row):]
	}
	return rows, nil
}

// begin creates a new segment. Its first frame records where the log continues.
func (l *Log) begin(first, next uint64) (*segment, error) {
	s := &segment{number: 1, salt: rand.Uint64()}
	if newest := l.newest(); newest != nil {
		s.number = newest.number + 1
	}
	fs, name, spare := l.opts.FS, l.path(s.name()), len(l.spares) > 0
	var err error
	if spare {
		s.reused = true
		last := len(l.spares) - 1
		old := l.path(l.spares[last])
		l.spares = l.spares[:last]
		// Make the new name durable before changing the contents. Otherwise, a crash could leave the new
		// contents under the old name, and Open would report this as damage.
		if err = errors.Join(fs.Rename(old, name), disk.SyncDir(fs, l.dir)); err == nil {
			s.file, err = fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
		}
		if err == nil {
			s.size, err = fileSize(s.file)
		}
	} else {
		s.file, err = fs.Create(name, vfs.WriteCategoryUnspecified)
	}
	if err == nil {
		err = l.writeState(s, first, next, l.stable())
	}
	if err == nil && !spare {
		err = disk.SyncDir(fs, l.dir)
	}
	if err != nil {
		if s.file != nil {
			s.file.Close() // only the first error matters
		}
		return nil, l.fail(err)
	}
	return s, nil
}

// newest returns the segment that the log appends to, or nil if there is none yet.
func (l *Log) newest() *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.segments) == 0 {
		return nil
	}
	return l.mu.segments[len(l.mu.segments)-1]
}

func (l *Log) writeState(s *segment, first, next uint64, stable map[string][]byte) error {
	return l.writeFrame(s, frame{kind: frameState, first: first, next: next}, appendState(make([]byte, frameHeadBytes), stable))
}

// writeFrame appends a frame and returns once it is on stable storage. b begins with space for the
// head.
func (l *Log) writeFrame(s *segment, f frame, b []byte) error {
	f.length = uint32(len(b) - frameHeadBytes)
	f.writeHead(b, s.salt, s.end)
	if err := s.erase(&f, b[frameHeadBytes:]); err != nil {
		return l.fail(err)
	}
	if err := s.grow(len(b)); err != nil {
		return l.fail(err)
	}
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return l.fail(err)
	}
	if err := s.file.SyncData(); err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.end += int64(len(b))
	return nil
}

// erase spoils the old content of a reused file where f is about to be written, if that would pass as the content of f. Only
// the head of a frame has the salt, so a write that is torn after the head would bring the old content back. The checksum
// of an entry covers its index, so entries are checked only at the beginning of a file, where the same index can recur.
func (s *segment) erase(f *frame, content []byte) error {
	at := s.end + frameHeadBytes
	if !s.reused || at+int64(f.length) > s.size || f.kind == frameEntries && len(s.rows) > 0 {
		return nil
	}
	old := make([]byte, f.length)
	if n, err := s.file.ReadAt(old, at); n < len(old) {
		return err
	}
	if !misleads(f, old, content) {
		return nil
	}
	if _, err := s.file.WriteAt([]byte{^old[len(old)-1]}, at+int64(len(old))-1); err != nil {
		return err
	}
	return s.file.SyncData()
}

// oversized reports whether a file is much larger than SegmentBytes, because of a large write or an earlier setting. The log
// neither continues nor reuses such a file.
func (l *Log) oversized(bytes int64) bool { return bytes > 2*l.opts.SegmentBytes+int64(len(zeros)) }

// dropMisleadingSpares deletes spare files until the next one can be begun without erase. Otherwise a write that begins a file
// would need a third sync. It also deletes oversized ones.
func (l *Log) dropMisleadingSpares() error {
	content := appendState(nil, l.stable())
	for ; len(l.spares) > 0; l.spares = l.spares[:len(l.spares)-1] {
		name := l.path(l.spares[len(l.spares)-1])
		file, err := l.opts.FS.Open(name)
		if err != nil {
			return l.fail(err)
		}
		old := make([]byte, len(content))
		n, _ := file.ReadAt(old, frameHeadBytes) // erase reports a file that cannot be read
		size, _ := fileSize(file)
		file.Close()
		if !misleads(&frame{kind: frameState}, old[:n], content) && !l.oversized(size) {
			return nil
		}
		if err := l.opts.FS.Remove(name); err != nil {
			return l.fail(err)
		}
	}
	return nil
}

// misleads reports whether b would pass as the content of f, although it differs from that.
func misleads(f *frame, b, content []byte) bool {
	if bytes.Equal(b, content) {
		return false
	}
	if f.kind == frameState {
		_, err := decodeState(b)
		return err == nil
	}
	rows, err := splitRows(b)
	return err == nil && len(rows) > 0 && checkEntry(f.next+uint64(len(rows))-1, rows[len(rows)-1]) == nil
}

// zeros is what grow writes.
var zeros [128 << 10]byte

// grow makes space for a frame of n bytes, and for later frames, by writing zeros. The syncs of these
// frames are then faster, because the file system does not have to store the file's new size, or
// which blocks contain data. For large frames, writing twice would cost more.
func (s *segment) grow(n int) error {
	end := s.end + int64(n)
	if end <= s.size {
		return nil
	}
	if n > len(zeros)/4 {
		s.size = end
		return nil
	}
	_, err := s.file.WriteAt(zeros[:], s.size)
	s.size += int64(len(zeros))
	return err
}

// fail records a disk error as the fatal error, unless Open is still running, in which case Open
// returns it. After a failed sync, it is unknown what is on the disk.
func (l *Log) fail(err error) error {
	if l.worker == nil {
		return err
	}
	if first := l.failed.err(); first != nil {
		return first
	}
	return l.failed.fail(fmt.Errorf("raft log: %w", err))
}

// remove deletes the files of segments that are no longer part of the log. It runs on the worker.
// Windows can neither rename nor delete an open file, so a file that is being read is left to its
// last reader.
func (l *Log) remove(segments []*segment) error {
	var closed []*segment
	for _, s := range segments {
		l.mu.Lock()
		s.removed = true
		idle := s.readers == 0
		l.mu.Unlock()
		if idle {
			s.file.Close() // the contents are no longer needed, so an error does not matter
			closed = append(closed, s)
		}
	}
	for _, s := range closed {
		fs, name := l.opts.FS, l.path(s.name())
		if spare := sparePrefix + s.name(); len(l.spares) < maxSpares && !l.oversized(s.size) {
			if err := fs.Rename(name, l.path(spare)); err != nil {
				return l.fail(err)
			}
			if !slices.Contains(l.spares, spare) { // after a crash, the file may have had both names
				l.spares = append(l.spares, spare)
			}
		} else if err := fs.Remove(name); err != nil {
			return l.fail(err)
		}
	}
	return nil
}

// release ends a read that was counted in s.readers.
func (l *Log) release(s *segment) {
	l.mu.Lock()
	s.readers--
	last := s.removed && s.readers == 0
	l.mu.Unlock()
	if !last {
		return
	}
	s.file.Close()
	if err := l.opts.FS.Remove(l.path(s.name())); err != nil {
		l.opts.Logger.Warn("raft log: could not delete an old file; it will be deleted at the next start", "error", err)
	}
}

func fileSize(f vfs.File) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// readFile returns the contents of a segment's file.
func (s *segment) readFile(buf []byte) ([]byte, error) {
	size, err := fileSize(s.file)
	if err != nil {
		return nil, err
	}
	if int64(cap(buf)) < size {
		buf = make([]byte, size, size+size/16) // the next file may be slightly larger
	}
	buf = buf[:size]
	if n, err := s.file.ReadAt(buf, 0); err != nil && !(errors.Is(err, io.EOF) && n == len(buf)) {
		return nil, err
	}
	return buf, nil
}
