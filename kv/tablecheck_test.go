package kv

import (
	"errors"
	"strings"
	"testing"
)

// The tests of package jsonvalue cover the rules.
func TestTableRefusesWhatDoesNotReadBack(t *testing.T) {
	type upload struct{ File string }
	_, err := Table[upload]{}.SetOp("k", upload{"caf\xe9"})
	if !errors.Is(err, ErrInvalidArgument) || OutcomeOf(err) != OutcomeNotDone || !strings.Contains(err.Error(), `key "k": field File is not UTF-8`) {
		t.Errorf("SetOp = %v, want ErrInvalidArgument with the key and the field", err)
	}
}
