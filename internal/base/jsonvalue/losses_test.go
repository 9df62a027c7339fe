package jsonvalue

import (
	"fmt"
	"testing"
	"time"
)

func TestShortLinesWithColoursAreText(t *testing.T) {
	for _, line := range []string{"50%\rcaf\xe9\x1b[K", "ok\r\n\x1b[1m\xb0C", "ok\x1b(B\x1b[m\xb0C"} {
		if _, err := (Codec{}).Marshal(line); err != nil {
			t.Errorf("Marshal(%q) returned %v, want the line accepted as text", line, err)
		}
	}
}

// lateError cannot be decoded if it has a limit.
type lateError struct {
	Limit   fmt.Stringer `json:"timeout"`
	Detail  string       `json:"-"`
	message string
}

func (e lateError) Error() string {
	if e.Limit == nil {
		return e.message
	}
	return e.message + e.Detail + " after " + e.Limit.String()
}

func TestTextInHiddenFieldsIsLost(t *testing.T) {
	for failure, lost := range map[lateError]bool{
		{Limit: time.Second}:                       false,
		{Limit: time.Second, message: "no answer"}: true,
		{Limit: time.Second, Detail: "no answer"}:  true,
		{message: "timeout"}:                       true,
	} {
		for _, value := range [][]error{{failure}, {&failure}} {
			if _, err := (Codec{}).Marshal(value); (err != nil) != lost {
				t.Errorf("Marshal of %#v returned %v, want refused = %v", value[0], err, lost)
			}
		}
	}
}

func TestIntegerAfterASlashIsNoText(t *testing.T) {
	for _, key := range []string{"orders/\x1b\x90\x91\x1b[K\x92\x93", "orders/\x1b[K\x90\x91\x92\x93\x94/items"} {
		if _, err := (Codec{}).Marshal(key); err == nil {
			t.Errorf("%q is accepted", key)
		}
	}
}
