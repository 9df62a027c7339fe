package bridge

import (
	"os"

	"github.com/replkv/replkv/internal/base/collection"
)

// Sorter is a collection.Sorter with a file in the system's temporary directory.
type Sorter interface {
	Add(key, value []byte) error
	Each(fn func(key, value []byte) error) error
	// Close deletes the file.
	Close()
}

// NewSorter returns a Sorter that keeps about limit bytes of rows in memory. The name of its file
// begins with prefix.
func NewSorter(prefix string, limit int) (Sorter, error) {
	f, err := os.CreateTemp("", prefix)
	if err != nil {
		return nil, err
	}
	os.Remove(f.Name()) // so that a killed process leaves nothing behind; on Windows, Close removes it
	return &tempSorter{collection.Sorter{File: f, Memory: limit}, f}, nil
}

type tempSorter struct {
	collection.Sorter
	file *os.File
}

func (s *tempSorter) Close() {
	s.file.Close()
	os.Remove(s.file.Name())
}
