package main

import "testing"

func TestAdd(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serve("--addr 127.0.0.1:0").addr
	for _, c := range [][2]string{
		{"add n 5", "5\n"},
		{"add n -7", "-2\n"},
		{"-o json add n -1 --ttl 1h", `{"sum":-3}` + "\n"},
		{"get n", "-3"},
		{"add -1 +2", "2\n"},
		{"get -- -1", "2"},
	} {
		if out := s.run(0, c[0]); out != c[1] {
			t.Errorf("%s: %q, want %q", c[0], out, c[1])
		}
	}
	s.run(0, "add window 1 --ttl 1h")
	s.run(0, "get window -o json", `"lease":`)
	s.run(0, "set text x")
	s.run(1, "add text 1", "not a decimal 64-bit integer")
	s.run(1, "add window 9223372036854775807", "overflow")
	s.run(3, "add n 1.5", "not an integer")
	s.run(3, "add n")
}
