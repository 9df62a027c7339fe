package etcd

import (
	"os"

	"github.com/replkv/replkv/internal/base/collection"
)

// sorter is a collection.Sorter with a file in the system's temporary directory.
type sorter struct {
	collection.Sorter
	file *os.File
}

// newSorter returns a sorter that keeps about sortBytes of rows in memory.
func newSorter() (*sorter, error) {
	f, err := os.CreateTemp("", "replkv-etcd-sort-")
	if err != nil {
		return nil, err
	}
	os.Remove(f.Name()) // so that a killed process leaves nothing behind; on Windows, Close removes it
	return &sorter{collection.Sorter{File: f, Memory: sortBytes}, f}, nil
}

// Close deletes the file.
func (s *sorter) Close() {
	s.file.Close()
	os.Remove(s.file.Name())
}
