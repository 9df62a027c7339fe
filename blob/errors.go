package blob

import (
	"fmt"

	"github.com/replkv/replkv/kv"
)

// ErrReplaced means that a Reader cannot go on, because its blob was replaced or deleted, or has
// expired. Open the blob again, and read from the start. The error matches kv.ErrConflict.
var ErrReplaced = fmt.Errorf("%w: the blob has been replaced or deleted", kv.ErrConflict)

// notDone reports that the blob is unchanged. It drops the outcome of err, which is only that of
// one request, such as the write of a chunk.
func notDone(err error) error {
	if e, ok := err.(*kv.Error); ok {
		err = e.Err
	}
	return &kv.Error{
		Op:      "blob",
		Outcome: kv.OutcomeNotDone,
		Err:     err,
	}
}

// refuse is notDone for one of the sentinel errors of package kv.
func refuse(sentinel error, reason string) error {
	return notDone(fmt.Errorf("%w: %s", sentinel, reason))
}
