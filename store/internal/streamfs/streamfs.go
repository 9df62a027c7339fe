// Package streamfs lets an engine read the files in a stream without unpacking them.
package streamfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Dir is the directory that contains the files.
const Dir = "files"

// maxMemory is the size of the largest stream that is copied to memory.
const maxMemory = 64 << 20

// Stream reads a stream from beginning to end, and remembers where its files are.
type Stream struct {
	r      io.Reader
	again  func() io.ReaderAt // returns what has been read
	offset int64              // position in again
	temp   *os.File
	named  bool // temp still has to be removed

	names *vfs.MemFS // contains an empty file for each of files
	files map[string]extent
}

type extent struct{ offset, size int64 }

// New returns a Stream for the rest of r, which is expected to have at most size bytes. The caller
// must close it.
func New(r io.Reader, size int64) (*Stream, error) {
	s := &Stream{r: r, names: vfs.NewMem(), files: map[string]extent{}}
	if err := s.names.MkdirAll(Dir, 0o700); err != nil {
		return nil, err
	}
	if f, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok {
		if at, err := f.Seek(0, io.SeekCurrent); err == nil { // fails for a pipe
			s.again, s.offset = func() io.ReaderAt { return f }, at
			return s, nil
		}
	}
	if 0 <= size && size <= maxMemory {
		var b bytes.Buffer
		s.r, s.again = io.TeeReader(r, &b), func() io.ReaderAt { return bytes.NewReader(b.Bytes()) }
		return s, nil
	}
	f, err := os.CreateTemp("", "replkv-verify-*")
	if err != nil {
		return nil, fmt.Errorf("keep a copy of the stream: %w", err)
	}
	// Remove the name now if the system allows it, so that a crash leaves no data behind.
	s.temp, s.named = f, os.Remove(f.Name()) != nil
	s.r, s.again = io.TeeReader(r, f), func() io.ReaderAt { return f }
	return s, nil
}

// Read implements io.Reader.
func (s *Stream) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.offset += int64(n)
	return n, err
}

// Add records that the next size bytes are a file.
func (s *Stream) Add(name string, size int64) error {
	name = s.names.PathJoin(Dir, name)
	s.files[name] = extent{s.offset, size}
	f, err := s.names.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return f.Close()
}

// FS returns a file system in which the files can be read. The stream must have been read to its
// end.
func (s *Stream) FS() vfs.FS { return &fileSystem{s.names, s.again(), s.files} }

// Close removes the copy of the stream. It does not close the reader.
func (s *Stream) Close() error {
	if s.temp == nil {
		return nil
	}
	err := s.temp.Close()
	if s.named {
		err = errors.Join(err, os.Remove(s.temp.Name()))
	}
	return err
}

type fileSystem struct {
	vfs.FS
	data  io.ReaderAt
	files map[string]extent
}

func (fs *fileSystem) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if e, ok := fs.files[name]; ok && err == nil {
		f = &file{f, io.NewSectionReader(fs.data, e.offset, e.size)}
	}
	return f, err
}

func (fs *fileSystem) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(name)
	if e, ok := fs.files[name]; ok && err == nil {
		info = fileInfo{info, e.size}
	}
	return info, err
}

type file struct {
	vfs.File
	r *io.SectionReader
}

func (f *file) Read(p []byte) (int, error)             { return f.r.Read(p) }
func (f *file) ReadAt(p []byte, at int64) (int, error) { return f.r.ReadAt(p, at) }

func (f *file) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return fileInfo{info, f.r.Size()}, err
}

type fileInfo struct {
	vfs.FileInfo
	size int64
}

func (i fileInfo) Size() int64 { return i.size }
