package store

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// The memo is a file in which Close saves the filter and the gaps, so that Open needs no survey. It is
// ignored unless it is intact and belongs to exactly the state that was opened.
const memoName = "memo"

// memoHead returns the beginning of the memo for a state of e.
func (s *Store) memoHead(e *database, st State) []byte {
	return row.AppendBytes(row.AppendBytes([]byte("replkvM1"), []byte(s.opts.FS.PathBase(e.Dir))), st.append(nil))
}

// saveMemo writes the memo of an engine that no longer changes. A failure only costs a survey.
func (s *Store) saveMemo(e *database) {
	b, ok := e.index.AppendMemo(s.memoHead(e, e.state))
	if !ok || e.damage.Load() != nil {
		return
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if err := disk.WriteFile(s.opts.FS, s.opts.FS.PathJoin(s.dir, memoName), b); err != nil {
		s.opts.Logger.Warn("state: could not save the filter of the keys; the next start will rebuild it", "error", err)
	}
}

// loadMemo gives a new index what the memo has for it.
func (s *Store) loadMemo(e *database) {
	b, err := disk.ReadFile(s.opts.FS, s.opts.FS.PathJoin(s.dir, memoName), int64(e.index.MaxMemoBytes()+1<<10))
	end := len(b) - 4
	if err != nil || end < 0 || binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return
	}
	if body, ok := bytes.CutPrefix(b[:end], s.memoHead(e, e.state)); ok {
		e.index.LoadMemo(body)
	}
}
