package store

import (
	"errors"
	"fmt"
	"io"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/row"
	"github.com/replkv/replkv/store/internal/streamfs"
)

// VerifyStream is like ReadStream, but also opens the state in the stream, and makes all the checks
// that Restore and Bootstrap make. It reads the stream more than once. Unless r can seek and implements
// io.ReaderAt, it therefore keeps a copy, which is a temporary file if the stream is large.
func VerifyStream(r io.Reader) (_ StreamInfo, err error) {
	h, err := readWholeHeader(r)
	if err != nil {
		return StreamInfo{}, err
	}
	body, err := streamfs.New(r, h.Bytes)
	if err != nil {
		return StreamInfo{}, err
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	next := 0
	err = readFiles(body, h, func(name string, read func(io.Writer) error) error {
		next++
		if err := body.Add(name, h.files[next-1].size); err != nil {
			return err
		}
		return read(io.Discard)
	})
	if err == nil {
		err = atEnd(body)
	}
	if err == nil {
		err = h.verifyFiles(body.FS(), streamfs.Dir)
	}
	if err == nil {
		err = checkBootstrap(h.State)
	}
	return h.StreamInfo, err
}

// verifyFiles checks the files of a stream, which are in dir.
func (h *streamHeader) verifyFiles(fs disk.FS, dir string) (err error) {
	defer row.Unpanic(&err)
	old, err := format0.IsState(fs, dir)
	if err != nil {
		return err
	}
	for _, f := range h.files {
		if err := verifyFile(fs, fs.PathJoin(dir, f.name), old); err != nil {
			return fmt.Errorf("snapshot file %s: %w", f.name, disk.OpenError(err))
		}
	}
	if old {
		return h.verifyOld(fs, dir)
	}
	s := &Store{opts: Options{FS: fs}.withDefaults()}
	e, err := openDatabase(dir, s.opts, true, s.failed)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.End()) }()
	c, err := s.load(e)
	if err != nil {
		return err
	}
	return errors.Join(h.check(c.state, c.config), s.Err())
}

// verifyOld reads everything that the conversion of a state of format 0 reads.
func (h *streamHeader) verifyOld(fs disk.FS, dir string) error {
	old, err := format0.OpenState(fs, dir)
	if err != nil {
		return err
	}
	st, err := translate(old, func(_, _ []byte) error { return nil }, func([]byte, *row.Version, []byte) error { return nil })
	if err == nil {
		err = h.checkConverted(st, old.Config)
	}
	return errors.Join(err, old.Close())
}

// checkConverted is like check, for files of format 0 that have been converted to st.
func (h StreamInfo) checkConverted(st State, config []byte) error {
	if h.State.raised != 0 {
		return fmt.Errorf("%w: the snapshot files have format 0, but the header has format %d", kv.ErrCorrupt, h.State.raised)
	}
	h.State = h.State.converted()
	return h.check(st, config)
}

// verifyFile verifies the checksums in a file of an engine. old is true if the engine has format 0.
func verifyFile(fs disk.FS, name string, old bool) error {
	if old {
		return format0.Verify(fs, name)
	}
	return row.AsCorrupt(disk.Verify(fs, name))
}
