package bridge

import "github.com/replkv/replkv/internal/member/datadir"

// Reader is implemented by *replkv.Reader, which this package cannot import.
type Reader interface{ directory() *datadir.Reader }

// DirectoryOf returns the directory that r has opened.
func DirectoryOf(r Reader) *datadir.Reader { return r.directory() }

// ReaderDoor makes the type that embeds it a Reader.
type ReaderDoor struct{ dir *datadir.Reader }

// NewReaderDoor returns a ReaderDoor to dir.
func NewReaderDoor(dir *datadir.Reader) ReaderDoor { return ReaderDoor{dir} }

func (d *ReaderDoor) directory() *datadir.Reader { return d.dir }
