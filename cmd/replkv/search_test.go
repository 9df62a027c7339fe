package main

import (
	"strings"
	"testing"
)

func TestFoundSoFar(t *testing.T) {
	for want, names := range map[string][]string{
		"0 found so far":                  nil,
		`2 found so far: mails/, "a\x1b"`: {"mails/", "a\x1b"},
		"2 found so far: mails/ ...":      {"mails/", strings.Repeat("x", 80)},
	} {
		if got := foundSoFar(names); got != want {
			t.Errorf("foundSoFar(%q) = %q, want %q", names, got, want)
		}
	}
}
