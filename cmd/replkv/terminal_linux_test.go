package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"
)

// openTerminal returns a new pseudo-terminal, and a reader for what it displays.
func openTerminal(t *testing.T) (*os.File, *bufio.Reader) {
	tty, screen := openTerminalPair(t)
	return tty, bufio.NewReader(screen)
}

// openTerminalPair returns a new pseudo-terminal, and its other side.
func openTerminalPair(t *testing.T) (tty, screen *os.File) {
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs a pseudo-terminal: %v", err)
	}
	t.Cleanup(func() { screen.Close() })
	var number uint32
	for _, request := range []uintptr{syscall.TIOCSPTLCK, syscall.TIOCGPTN} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, screen.Fd(), request, uintptr(unsafe.Pointer(&number))); errno != 0 {
			t.Fatal(errno)
		}
	}
	tty, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tty.Close() })
	return tty, screen
}

func TestTerminal(t *testing.T) {
	t.Parallel()
	addr := (&script{t: t, dir: t.TempDir()}).serve("--addr 127.0.0.1:0").addr
	tty, screen := openTerminal(t)
	do := func(out io.Writer, want int, args ...string) {
		t.Helper()
		if code := run(t.Context(), append(args, "-e", addr), nil, out, io.Discard); code != want {
			t.Fatalf("%q: exit code %d, want %d", args, code, want)
		}
	}
	for value, want := range map[string]string{"hello": "hello", "a\n\tb": "a\r\n\tb", "\x1b[2J": `"\x1b[2J"`, "a\rb": `"a\rb"`, `"a\rb"`: `"\"a\\rb\""`} {
		do(io.Discard, 0, "set", "k", value)
		do(tty, 0, "get", "k")
		fmt.Fprint(tty, "$")
		if got, err := screen.ReadString('$'); err != nil || strings.TrimSuffix(got, "\r\n$") != want {
			t.Errorf("get shows %q as %q, %v", value, got, err)
		}
	}
	go io.Copy(io.Discard, screen)
	do(tty, exitUsage, "backup", "-")
	do(io.Discard, 0, "blob", "put", "files/", "a", tempFile(t, "\x1b[2J"))
	do(tty, exitUsage, "blob", "get", "files/", "a")
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	do(null, 0, "backup", "-")
}
