package disk

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/oserr"
)

// OpenError classifies an error from pebble.Open for a directory that already exists. It wraps the
// error in kv.ErrFormatTooNew, kv.ErrDirLocked or kv.ErrCorrupt. Pebble does not mark every error
// that is caused by damaged data, so any error that does not come from the disk itself counts as
// corruption.
func OpenError(err error) error {
	var errno syscall.Errno
	name := kv.ErrCorrupt
	switch {
	case err == nil, errors.Is(err, kv.ErrCorrupt), errors.Is(err, kv.ErrFormatTooNew):
		return err
	case strings.Contains(err.Error(), "unknown format major version"):
		name = kv.ErrFormatTooNew
	case oserr.Locked(err):
		name = kv.ErrDirLocked
	case errors.Is(err, iofs.ErrNotExist), pebble.IsCorruptionError(err):
	case errors.As(err, &errno), errors.Is(err, iofs.ErrPermission):
		return err
	}
	return fmt.Errorf("%w: %w", name, err)
}
