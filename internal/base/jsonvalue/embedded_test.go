package jsonvalue

import "testing"

type errorDetails struct{ Code int }

// detailedError makes json.Unmarshal panic, which cannot set its field.
type detailedError struct {
	*errorDetails `json:"details"`
}

func (detailedError) Error() string { return "failed" }

func TestErrorWhoseDecodingPanics(t *testing.T) {
	raw, err := Codec{}.Marshal([]error{detailedError{&errorDetails{7}}})
	if err != nil || string(raw) != `[{"details":{"Code":7}}]` {
		t.Errorf(`Marshal = %s, %v, want [{"details":{"Code":7}}]`, raw, err)
	}
}
