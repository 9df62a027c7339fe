package row

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
)

// Unpanic converts a panic to an error. Pebble panics when it reads a value from a file that was
// missing when the database was opened (event.go:1338), and again when the database is then closed.
func Unpanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: state: %v", kv.ErrCorrupt, p)
	}
}

// AsCorrupt wraps err in kv.ErrCorrupt if Pebble reports damaged data with it.
func AsCorrupt(err error) error {
	if err != nil && pebble.IsCorruptionError(err) && !errors.Is(err, kv.ErrCorrupt) {
		return fmt.Errorf("%w: %w", kv.ErrCorrupt, err)
	}
	return err
}
