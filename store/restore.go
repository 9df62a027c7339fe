package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/row"
)

// StreamInfo describes a stream.
type StreamInfo struct {
	Cluster [16]byte // cluster that the state belongs to
	State   State
	Config  []byte
	Bytes   int64 // size of the entire stream
}

// ReadStream reads a checkpoint's stream to its end and verifies it. If the stream is corrupt or
// too new, the error wraps kv.ErrCorrupt or kv.ErrFormatTooNew.
func ReadStream(r io.Reader) (StreamInfo, error) {
	h, err := readWholeHeader(r)
	if err != nil {
		return StreamInfo{}, err
	}
	err = readFiles(r, h, func(_ string, read func(io.Writer) error) error { return read(io.Discard) })
	if err == nil {
		err = atEnd(r)
	}
	return h.StreamInfo, err
}

// atEnd returns an error if the stream continues. A backup with extra data at its end is not what
// was originally written.
func atEnd(r io.Reader) error {
	switch n, err := io.ReadFull(r, make([]byte, 1)); {
	case n > 0:
		return fmt.Errorf("%w: unexpected data after the end of the snapshot stream", kv.ErrCorrupt)
	case err != io.EOF:
		return err
	}
	return nil
}

// Restore creates a store in dir, which must be empty, from a checkpoint's stream, and opens it. If
// Restore fails, the contents of dir are unusable and must not be opened.
func Restore(dir string, o Options, r io.Reader) (*Store, StreamInfo, error) {
	o = o.withDefaults()
	s := &Store{dir: dir, opts: o}
	if err := disk.MkdirAll(o.FS, dir); err != nil {
		return nil, StreamInfo{}, fmt.Errorf("state: %w", err)
	}
	in, err := s.Receive(r)
	if err != nil {
		return nil, StreamInfo{}, err
	}
	if err := atEnd(r); err != nil {
		return nil, StreamInfo{}, err
	}
	if s, err = in.Open(dir, o); err != nil {
		return nil, StreamInfo{}, err
	}
	return s, in.StreamInfo, nil
}

// Open moves the received files to a new store in dir, and opens that. dir must be on the same file system. If Open
// fails, the contents of dir are unusable, and the caller must call Discard.
func (in *Incoming) Open(dir string, o Options) (*Store, error) {
	o = o.withDefaults()
	o.laterCacheBytes = in.s.opts.CacheBytes // see Store.Replace
	s, name := &Store{dir: dir, opts: o}, enginePrefix+"000001"
	if err := disk.MkdirAll(o.FS, dir); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	if err := errors.Join(o.FS.Rename(in.dir, o.FS.PathJoin(dir, name)), disk.SyncDir(o.FS, dir)); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	if err := s.writeCurrent(name); err != nil {
		return nil, err
	}
	old, err := format0.IsState(o.FS, o.FS.PathJoin(dir, name))
	if err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	check := in.check
	if old {
		check = in.checkConverted
	}
	if s, err = Open(dir, o); err != nil {
		return nil, err
	}
	config, _ := s.Config()
	if err := check(s.State(), config); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Stopped returns a checkpoint of the state in a directory that no store has open. It writes
// nothing except the engine's lock file.
func Stopped(dir string, o Options) (*Checkpoint, error) {
	s := &Store{dir: dir, opts: o.withDefaults()}
	fs := s.opts.FS
	// Check this first, because currentEngine would create a new store.
	if _, err := fs.Stat(fs.PathJoin(dir, currentName)); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	name, err := s.currentEngine()
	if err != nil {
		return nil, err
	}
	c := &Checkpoint{s: s, dir: fs.PathJoin(dir, name), stopped: true}
	if c.old, err = format0.IsState(fs, c.dir); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	if err := c.read(); err != nil {
		return nil, err
	}
	return c, nil
}

// Bootstrap turns the state into that of a new cluster with the given configuration and members.
// Bootstrapping counts as the entry after the last one applied, in a new term. It ends all sessions but
// keeps all leases. It clears the lineage. The revision rises by a trillion and all history is compacted, so that clients
// of the old cluster receive ErrCompacted instead of wrong data. From format 4 on, the first command
// raises it further.
//
// Members whose states were equal before still have equal states afterwards. Bootstrap is durable when
// it returns.
func (s *Store) Bootstrap(config []byte, members []Ref) error {
	if err := checkBootstrap(s.State()); err != nil {
		return err
	}
	err := s.change(func(a *applier, _ *database) error {
		_, err := a.entry(&Entry{Index: a.st.Index + 1, Term: a.st.Term + 1, Kind: bootstrapEntry, Data: config, Refs: members})
		return err
	})
	if err == nil {
		_, err = s.Flush()
	}
	return err
}

// checkBootstrap returns an error if no cluster can be bootstrapped with a state.
func checkBootstrap(st State) error {
	if rev := st.Revision; rev > math.MaxInt64-2*command.BootstrapGap {
		return fmt.Errorf("%w: cannot start a new cluster from revision %d: it is too high", kv.ErrInvalidArgument, rev)
	}
	return nil
}

// bootstrap applies a bootstrap entry.
func (a *applier) bootstrap(e *Entry) error {
	clear(a.members)
	if err := errors.Join(a.dropOldRules(), a.dropSessions(), a.dropSpace(row.SpaceMember), a.dropLineage()); err != nil {
		return err
	}
	a.st.Revision += command.BootstrapGap
	a.st.Compacted = a.st.Revision
	a.st.Clock.Restored = a.st.Format() >= command.Format4
	return a.configure(e.Index, e.Refs)
}

// resume raises the revision at the first command after a bootstrap. Bootstrap cannot choose it,
// because several members may bootstrap the same cluster at different times.
func (a *applier) resume(env *command.Envelope) {
	if c := &a.st.Clock; c.Restored {
		c.Restored, c.FirstRevision = false, 0
		a.st.Revision = max(a.st.Revision, kv.Revision(min(env.FirstRevision, command.MaxFirstRevision)))
		a.st.Compacted = a.st.Revision
		a.scratch = binary.AppendUvarint(a.scratch, uint64(a.st.Revision)) // included in the hash of effects
	}
}
