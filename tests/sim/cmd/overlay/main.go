// Command overlay prepares deterministic runs of testing/synctest bubbles. It writes patched copies
// of the installed Go version's runtime to a directory, and prints the name of the overlay file:
//
//	go test -overlay $(go run ./cmd/overlay -dir /tmp/overlay) .
//
// Run it in tests/sim. To create the overlay and run a seed in a single step, use cmd/replay.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/replkv/replkv/tests/sim/overlay"
)

func main() {
	dir := flag.String("dir", "", "directory for the overlay file and the patched sources")
	flag.Parse()
	name, err := write(*dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
	fmt.Println(name)
}

func write(dir string) (string, error) {
	if dir == "" {
		return "", fmt.Errorf("-dir is missing")
	}
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return overlay.Write(strings.TrimSpace(string(goroot)), dir)
}
