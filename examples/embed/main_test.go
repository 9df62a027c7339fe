//go:build full

package main

import (
	"os"
	"testing"
)

func TestRunTwice(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := os.Create("output")
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	stdout := os.Stdout
	os.Stdout = out
	main()
	main()
	os.Stdout = stdout
	const want = "hello, version 1\nhello, version 2\n"
	if got, err := os.ReadFile("output"); err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
