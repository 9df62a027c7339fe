package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	iofs "io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// The memo is a file in an engine's directory that saves the filter, so that Open needs no survey.
// It stays good while the state moves on, because the later changes name the keys that it lacks.
// Close also saves the gaps, which are only good for exactly the same state.
const (
	memoName  = "memo"
	memoMagic = "replkvM2"
)

func (s *Store) memoPath(e *database) string { return s.opts.FS.PathJoin(e.Dir, memoName) }

// saveMemo writes the memo. final is the encoded state of an engine that no longer changes, or nil.
// A failure only costs a survey.
func (s *Store) saveMemo(e *database, final []byte) {
	b, ok := e.index.AppendSavedFilter(row.AppendBytes([]byte(memoMagic), final), final != nil)
	// After a crash, the state must not have rows that were removed before the filter was made.
	if !ok || e.damage.Load() != nil || e.Flush() != nil {
		return
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	fs, path := s.opts.FS, s.memoPath(e)
	defer s.countMemo(e)
	err := writeGently(fs, path+unfinishedSuffix, func(w io.Writer) error {
		_, err := io.Copy(w, struct{ io.Reader }{bytes.NewReader(b)}) // in pieces
		return err
	})
	e.memos.Add(1)
	if err == nil {
		err = errors.Join(fs.Rename(path+unfinishedSuffix, path), disk.SyncDir(fs, e.Dir))
	}
	if err != nil {
		_ = fs.Remove(path + unfinishedSuffix)
		s.opts.Logger.Warn("state: could not save the filter of the keys; the next start may have to rebuild it", "error", err)
	}
}

// loadMemo gives a new index what the memo has for it. It deletes a memo that it cannot use,
// because one that is ahead of the state would look valid later.
func (s *Store) loadMemo(e *database) {
	fs, path := s.opts.FS, s.memoPath(e)
	b, err := disk.ReadFile(fs, path, int64(e.index.MaxSavedFilterBytes()+1<<10))
	if errors.Is(err, iofs.ErrNotExist) {
		return
	}
	end := len(b) - 4
	if end >= len(memoMagic) && string(b[:len(memoMagic)]) == memoMagic && binary.LittleEndian.Uint32(b[end:]) == crc32.Checksum(b[:end], castagnoli) {
		r := row.Reader{Rest: b[len(memoMagic):end]}
		if same := bytes.Equal(r.Bytes(), e.state.append(nil)); e.index.LoadSavedFilter(r.Rest, same) {
			return
		}
	}
	_ = fs.Remove(path)
	s.countMemo(e)
}

// countMemo includes the memo's files in the size of the state.
func (s *Store) countMemo(e *database) {
	for _, path := range []string{s.memoPath(e), s.memoPath(e) + unfinishedSuffix} {
		if info, err := s.opts.FS.Stat(path); err == nil {
			e.SetFileSize(path, info.Size())
		} else if errors.Is(err, iofs.ErrNotExist) {
			e.SetFileSize(path, 0)
		}
	}
}

// addMemo adds the engine's memo to a checkpoint, unless it may be newer. Without it, the receiver
// makes a survey.
func (c *Checkpoint) addMemo() {
	fs := c.s.opts.FS
	path := fs.PathJoin(c.dir, memoName)
	if vfs.LinkOrCopy(fs, c.s.memoPath(c.e), path) != nil || c.e.memos.Load() != c.memos {
		return
	}
	if info, err := fs.Stat(path); err == nil {
		c.files = append(c.files, fileInfo{name: memoName, size: info.Size()})
	}
}
