package store

import (
	"errors"

	"github.com/replkv/replkv/store/internal/row"
)

// Scrub verifies the checksums in the tables, value files and manifest of the state. If a file is
// damaged or missing, or the disk reports that it has lost the data, Scrub returns kv.ErrCorrupt,
// and the store keeps running. Other errors, such as a lack of permission, are not damage. Scrub
// calls progress with byte counts before the first file and after each one, and ends if progress
// returns an error.
//
// If the known Damage is a missing value, Scrub also reads all items, because no checksum shows
// that damage.
func (s *Store) Scrub(progress func(done, total int64) error) error {
	for {
		e, err := s.acquire()
		if err != nil {
			return err
		}
		known := e.damage.Load()
		var read int64
		report := func(done, total int64) error {
			read = done
			if s.eng.Load() != e {
				return errReplaced
			}
			return progress(done, total)
		}
		if err = e.Scrub(s.opts.FS, report); err == nil && errors.Is(loadError(known), row.ErrNoChange) {
			err = s.readItems(func(bytes int64) error { return report(read+bytes, read+bytes) })
		}
		s.notice(e, &err)
		if known != nil && err == nil && s.Refusal() == nil {
			e.index.DropRanges()
			e.damage.CompareAndSwap(known, nil)
		}
		e.Release()
		if err != errReplaced {
			return err
		}
	}
}

// readItems reads the values of all items from the files, and calls progress with the size of each
// slice.
func (s *Store) readItems(progress func(bytes int64) error) error {
	for from := ""; ; {
		slice, err := s.HashSlice(0, from)
		if stop := progress(int64(slice.Bytes)); stop != nil { // first, because err may be that of a newer engine
			return stop
		}
		if from = slice.Next; err != nil || from == "" {
			return err
		}
	}
}

var errReplaced = errors.New("the engine has been replaced")
