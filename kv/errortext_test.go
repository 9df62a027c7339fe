package kv

import (
	"errors"
	"testing"
)

func TestErrorNamesItsCallOnce(t *testing.T) {
	inner := &Error{Op: "Set", Err: ErrPermissionDenied}
	for _, cause := range []error{inner, errors.New(inner.Error()), &Error{Err: ErrPermissionDenied}} {
		if got := (&Error{Op: "Set", Err: cause}).Error(); got != "replkv: Set: permission denied" {
			t.Errorf(`Error() = %q, want "replkv: Set: permission denied"`, got)
		}
	}
}
