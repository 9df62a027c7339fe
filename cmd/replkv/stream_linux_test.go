package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
)

// streamCase runs a command whose FILE is a stream in a temporary directory.
type streamCase struct {
	*testing.T
	args []string
	name string
}

func (c streamCase) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// run gives the command a file as one of its descriptors, and checks that the stream stays.
func (c streamCase) run(descriptor int, file io.Writer) (code int) {
	before, err := os.Lstat(c.name)
	c.must(err)
	cmd := command(c.Context(), append(c.args, c.name)...)
	cmd.Stderr = c.Output()
	switch descriptor {
	case 1:
		cmd.Stdout = file
	case 2:
		cmd.Stderr = file
	case 3:
		cmd.ExtraFiles = []*os.File{file.(*os.File)}
	}
	cmd.Run()
	if after, err := os.Lstat(c.name); err != nil || after.Mode() != before.Mode() {
		c.Fatalf("the stream has been replaced: %v", err)
	}
	return cmd.ProcessState.ExitCode()
}

func (c streamCase) pipedStdout() ([]byte, int) {
	c.must(os.Symlink("/proc/self/fd/1", c.name))
	var out bytes.Buffer
	code := c.run(1, &out)
	return out.Bytes(), code
}

// redirected makes the stream a link to target, and redirects a descriptor to "file".
func redirected(descriptor int, target string) func(streamCase) ([]byte, int) {
	return func(c streamCase) ([]byte, int) {
		c.must(os.Symlink(target, c.name))
		f, err := os.Create(filepath.Join(filepath.Dir(c.name), "file"))
		c.must(err)
		defer f.Close()
		code := c.run(descriptor, f)
		data, err := os.ReadFile(f.Name())
		c.must(err)
		return data, code
	}
}

func (c streamCase) namedPipe() ([]byte, int) {
	c.must(syscall.Mkfifo(c.name, 0o600))
	read := make(chan []byte, 1)
	go func() {
		data, _ := os.ReadFile(c.name)
		read <- data
	}()
	if code := c.run(1, nil); code != 0 {
		return nil, code
	}
	return <-read, 0
}

// device makes the stream one of Linux's memory devices, and returns the exit code.
func (c streamCase) device(minor int) int {
	if syscall.Mknod(c.name, syscall.S_IFCHR|0o600, 1<<8|minor) != nil {
		c.Skip("cannot create a device")
	}
	f, err := os.Open(c.name)
	if err != nil {
		c.Skip(err)
	}
	f.Close()
	return c.run(1, nil)
}

func TestCommandsWriteIntoStreams(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	at := " -e " + s.serve("--dir data --addr 127.0.0.1:0").addr
	//lint:ignore SA1019 users have such keys
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	readAll := func(r io.Reader, err error) error { // both formats refuse trailing text
		if err == nil {
			_, err = io.ReadAll(r)
		}
		return err
	}
	for line, check := range map[string]func([]byte) error{
		"backup" + at: func(b []byte) error {
			_, err := replkv.VerifyBackup(bytes.NewReader(b))
			return err
		},
		"backup --encrypt-to " + key.Recipient().String() + at: func(b []byte) error {
			return readAll(age.Decrypt(bytes.NewReader(b), key))
		},
		"debug bundle" + at: func(b []byte) error {
			return readAll(gzip.NewReader(bytes.NewReader(b)))
		},
		"secret": func(b []byte) error {
			_, err := secret.Parse(string(b))
			return err
		},
	} {
		args := strings.Fields(line)
		for name, capture := range map[string]func(streamCase) ([]byte, int){
			"piped stdout":      streamCase.pipedStdout,
			"named pipe":        streamCase.namedPipe,
			"redirected stdout": redirected(1, "/proc/self/fd/1"),
			"stdout's file":     redirected(1, "file"),
			"redirected stderr": redirected(2, "/proc/self/fd/2"),
			"descriptor":        redirected(3, "/proc/self/fd/3"),
		} {
			t.Run(args[0]+"/"+name, func(t *testing.T) {
				data, code := capture(streamCase{t, args, filepath.Join(t.TempDir(), "stream")})
				if err := check(data); err != nil || code != 0 {
					t.Errorf("%s: exit code %d and %d bytes, want 0 and valid data: %v", line, code, len(data), err)
				}
			})
		}
		const null, full = 3, 7
		for minor, want := range map[int]int{null: 0, full: exitFailed} {
			t.Run(fmt.Sprint(args[0], "/device ", minor), func(t *testing.T) {
				if code := (streamCase{t, args, filepath.Join(t.TempDir(), "stream")}).device(minor); code != want {
					t.Errorf("%s: exit code %d, want %d", line, code, want)
				}
			})
		}
	}
}

func TestInterruptEndsTheWaitForAStream(t *testing.T) {
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if code := run(ctx, []string{"secret", name}, nil, io.Discard, io.Discard); code == 0 {
		t.Error("exit code 0, although the pipe has no reader")
	}
}

func TestBlobGetWritesThroughALink(t *testing.T) {
	t.Parallel()
	b, target, link := newBucket(t), tempFile(t, "earlier content"), filepath.Join(t.TempDir(), "link")
	b.put("a", []byte("text"))
	succeeds(t, os.Symlink(target, link))
	b.call(0, "", "blob", "get", b.Prefix, "a", link)
	wantOnlyFile(t, target, []byte("text"))
	succeeds(t, os.Remove(target))
	b.call(exitFailed, "no such file", "blob", "get", b.Prefix, "a", link)
}

func TestWaitingForAPipesWriterCanBeInterrupted(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	for _, args := range [][]string{append([]string{"blob", "put", b.Prefix, "a"}, b.flags...), append([]string{"import"}, b.flags...), {"verify"}} {
		pipe := filepath.Join(t.TempDir(), "pipe")
		succeeds(t, syscall.Mkfifo(pipe, 0o600))
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		ended := make(chan int, 1)
		go func() { ended <- run(ctx, append(args, pipe), nil, io.Discard, io.Discard) }()
		select {
		case code := <-ended:
			if code == 0 {
				t.Errorf("%s has succeeded without input", args[0])
			}
		case <-time.After(10 * time.Second):
			t.Errorf("%s ignores the interruption", args[0])
		}
		cancel()
		if w, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil { // ends the open that still waits
			w.Close()
		}
	}
}
