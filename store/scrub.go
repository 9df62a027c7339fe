package store

import "errors"

// Scrub verifies the checksums in the tables, value files and manifest of the state. If a file is damaged or missing,
// or the disk reports that it has lost the data, Scrub returns kv.ErrCorrupt, and the store keeps running. Other
// errors, such as a lack of permission, are not damage. Scrub calls progress with byte
// counts before the first file and after each one, and ends if progress returns an error.
//
// Deprecated: only replkv itself needs it.
func (s *Store) Scrub(progress func(done, total int64) error) error {
	for {
		e, err := s.acquire()
		if err != nil {
			return err
		}
		known := e.damage.Load()
		err = e.Scrub(s.opts.FS, func(done, total int64) error {
			if s.eng.Load() != e {
				return errReplaced
			}
			return progress(done, total)
		})
		if s.notice(e, &err); err == nil && s.Refusal() == nil {
			e.damage.CompareAndSwap(known, nil)
		}
		e.Release()
		if err != errReplaced {
			return err
		}
	}
}

var errReplaced = errors.New("the engine has been replaced")
