package main

import "testing"

// TestWithoutOverlay checks that a seed still runs, although only once, if the patches do not match
// the Go version.
func TestWithoutOverlay(t *testing.T) {
	r := &replay{times: 2}
	if args, err := r.patch(t.TempDir(), t.TempDir()); err != nil || len(args) > 0 || r.times != 1 {
		t.Errorf("%q, %v, %d times", args, err, r.times)
	}
}
