package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// maxCheckpoints limits how many checkpoints can be open. Each may hold on to files that
// compactions have replaced, so the limit is a multiple of the size of the state.
const maxCheckpoints = 4

// Checkpoint is a frozen copy of the store's files. It consists of hard links, so it costs almost
// nothing until compactions replace the originals. On a file system without hard links, and on
// Windows, it consists of copies. The caller must close the checkpoint.
type Checkpoint struct {
	State  State  // state contained in the files
	Config []byte // read-only
	s      *Store
	e      *database // the origin of the files, which may have been closed since; nil if stopped is true
	dir    string
	files  []fileInfo
	from   origin // set by Resume
	memos  int64  // e.memos before the files were linked
	// stopped is true if the files belong to a store that is not open, in which case Close leaves them
	// alone.
	stopped bool
	old     bool // the files have format 0
}

type fileInfo struct {
	name    string
	size    int64
	omitted bool // the receiver has the file, so the stream leaves it out
}

// Checkpoint flushes the store and returns a checkpoint of it. It fails while Damage is known.
func (s *Store) Checkpoint() (*Checkpoint, error) {
	e, err := s.acquire()
	if err != nil {
		return nil, err
	}
	defer e.Release()
	if err := loadError(e.damage.Load()); err != nil {
		return nil, err
	}
	s.mu.Lock()
	if s.mu.checkpoints >= maxCheckpoints {
		s.mu.Unlock()
		return nil, fmt.Errorf("%w: %d checkpoints are open, which is the limit", kv.ErrOverloaded, maxCheckpoints)
	}
	s.mu.checkpoints++
	s.mu.serial++
	fs := s.opts.FS
	c := &Checkpoint{s: s, e: e, memos: e.memos.Load(), dir: fs.PathJoin(s.dir, checkpointsDir, fmt.Sprintf("%06d-%s", s.mu.serial, s.nonce))}
	s.mu.Unlock()
	if err = fs.MkdirAll(fs.PathDir(c.dir), 0o700); err == nil {
		err = c.link(e)
		s.notice(e, &err)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("state: create checkpoint: %w", err), c.Close())
	}
	return c, nil
}

// link flushes the engine and links its files into c.dir.
func (c *Checkpoint) link(e *database) error {
	// The checkpoint contains everything that is flushed before its files are linked. This may include
	// another flush after ours, so the state has to be read from the linked files.
	if err := e.flushAll(); err != nil {
		return err
	}
	before, config, err := durableState(e.DB)
	if err != nil {
		return err
	}
	if err := e.Checkpoint(c.dir); err != nil {
		return err
	}
	after, _, err := durableState(e.DB)
	if err != nil {
		return err
	}
	if before != after {
		return c.read()
	}
	c.State, c.Config = before, config
	return c.list(func(string) bool { return true })
}

// read opens the files in c.dir to find their state, and lists those that belong to it.
func (c *Checkpoint) read() error {
	if c.old {
		return c.readOld()
	}
	e, err := openDatabase(c.dir, c.s.opts, true, func(_ *database, err error) { c.failed(err) })
	if err != nil {
		return err
	}
	if c.State, err = loadState(e.DB); err == nil {
		c.Config, err = row.Get(e.DB, row.ConfigKey)
	}
	return errors.Join(err, c.list(disk.NeededBy(e.DB)), e.End())
}

// readOld is like read, for files of format 0.
func (c *Checkpoint) readOld() error {
	old, err := format0.OpenState(c.s.opts.FS, c.dir)
	if err != nil {
		return err
	}
	c.Config = old.Config
	c.State, err = oldState(old)
	return errors.Join(err, c.list(old.Needs()), old.Close())
}

// durableState reads the flushed state and configuration.
func durableState(db *pebble.DB) (st State, config []byte, err error) {
	lower, upper := row.SpaceBounds(row.SpaceMeta)
	it, err := db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true, LowerBound: lower, UpperBound: upper})
	if err != nil {
		return st, nil, fmt.Errorf("state: %w", row.AsCorrupt(err))
	}
	st.Revision = 1
	for ok := it.First(); ok; ok = it.Next() {
		switch {
		case bytes.Equal(it.Key(), row.StateKey):
			st, err = decodeState(it.Value())
		case bytes.Equal(it.Key(), row.ConfigKey):
			config = bytes.Clone(it.Value())
		}
		if err != nil {
			break
		}
	}
	return st, config, errors.Join(err, row.AsCorrupt(it.Error()), it.Close())
}

// list adds the needed files in c.dir to c.files.
func (c *Checkpoint) list(needed func(name string) bool) error {
	fs := c.s.opts.FS
	names, err := fs.List(c.dir)
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	slices.Sort(names)
	for _, n := range names {
		st, err := fs.Stat(fs.PathJoin(c.dir, n))
		if err != nil {
			return fmt.Errorf("state: %w", err)
		}
		if !st.IsDir() && needed(n) {
			c.files = append(c.files, fileInfo{name: n, size: st.Size()})
		}
	}
	return nil
}

// Close deletes the checkpoint's files. Call it only once.
func (c *Checkpoint) Close() error {
	if c.stopped {
		return nil
	}
	err := c.s.opts.FS.RemoveAll(c.dir)
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.s.mu.checkpoints--
	return err
}

// Info describes the stream returned by Reader.
func (c *Checkpoint) Info(cluster [16]byte) StreamInfo { return c.header(cluster).StreamInfo }

// Reader returns the checkpoint as a stream for Receive. The caller must close it before it closes
// the checkpoint. The stream never returns bytes together with io.EOF, and never returns (0, nil),
// because raft's transports mishandle both.
func (c *Checkpoint) Reader(cluster [16]byte) io.ReadCloser {
	r, w := io.Pipe()
	s := checkpointReader{r, make(chan struct{})}
	go func() {
		defer close(s.done)
		w.CloseWithError(c.write(w, cluster))
	}()
	return s
}

type checkpointReader struct {
	*io.PipeReader
	done chan struct{} // closed once no file is in use
}

func (r checkpointReader) Close() error {
	err := r.PipeReader.Close()
	<-r.done
	return err
}

// write writes the checkpoint's stream to w.
func (c *Checkpoint) write(w io.Writer, cluster [16]byte) error {
	_, err := w.Write(c.header(cluster).append(nil))
	for i := 0; i < len(c.files) && err == nil; i++ {
		if !c.files[i].omitted {
			err = c.writeFile(w, c.files[i])
		}
	}
	if err == nil {
		_, err = io.WriteString(w, streamTrailer)
	}
	return err
}

// writeFile writes a file and its checksum to w. If the file is damaged, writeFile reports that,
// because the damage would otherwise spread to other members and to backups, and go unnoticed until
// that part of the file was read.
func (c *Checkpoint) writeFile(w io.Writer, f fileInfo) error {
	fs := c.s.opts.FS
	name := fs.PathJoin(c.dir, f.name)
	if err := verifyFile(fs, name, c.old); err != nil {
		if !engine.IsErrno(err) {
			err = disk.OpenError(err)
		}
		err = fmt.Errorf("state: verify checkpoint file %s: %w", f.name, err)
		if errors.Is(err, kv.ErrCorrupt) {
			c.failed(err)
		}
		return err
	}
	file, err := fs.Open(name)
	if err != nil {
		return fmt.Errorf("state: read checkpoint: %w", err)
	}
	defer file.Close()
	sum, err := copySummed(w, file, f.size)
	if err != nil {
		return fmt.Errorf("state: read checkpoint file %s: %w", f.name, err)
	}
	_, err = w.Write(sum)
	return err
}

// failed reports an error in the checkpoint's files to the store that shares them.
func (c *Checkpoint) failed(err error) { c.s.failed(c.e, err) }

// Verify verifies the checksums in the checkpoint's files. It returns kv.ErrCorrupt for damage.
func (c *Checkpoint) Verify() (err error) {
	defer row.Unpanic(&err)
	fs := c.s.opts.FS
	for _, f := range c.files {
		if err := verifyFile(fs, fs.PathJoin(c.dir, f.name), c.old); err != nil {
			return fmt.Errorf("%s: %w", f.name, disk.OpenError(err))
		}
	}
	return nil
}
