package main

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/replkv/replkv/internal/base/input"
)

// isStream reports whether a file must be written with writeStream, because it must not be
// replaced.
func (a *app) isStream(name string) bool { return input.IsStream(name, plain(a.out), a.err) }

// isStdout reports whether a file is another name for stdout, such as /dev/stdout.
func (a *app) isStdout(name string) bool {
	return a.isStream(name) && input.LeadsTo(name, plain(a.out))
}

// writeStream calls write with the stream of that name.
func (a *app) writeStream(ctx context.Context, name string, write func(io.Writer) error) error {
	for _, w := range []io.Writer{plain(a.out), a.err} {
		if input.LeadsTo(name, w) { // opening it again would lose its offset, and fails for a socket
			return write(w)
		}
	}
	flags := os.O_WRONLY
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
		flags |= os.O_APPEND // a descriptor, whose file the shell has truncated if that was wanted
	}
	f, err := openFile(ctx, name, flags)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { f.Close() })() // a pipe's reader may have stalled
	err = write(f)
	if err == nil && isOnDisk(f) {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// isOnDisk reports whether f is a regular file or a block device.
func isOnDisk(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && (info.Mode().IsRegular() || info.Mode().Type() == os.ModeDevice)
}

// openFile is like os.OpenFile for a file that exists. For a pipe, it waits until the other end is
// open or ctx is done.
func openFile(ctx context.Context, name string, flags int) (*os.File, error) {
	var f *os.File
	opened := make(chan error, 1)
	go func() {
		var err error
		f, err = os.OpenFile(name, flags, 0)
		opened <- err
	}()
	select {
	case err := <-opened:
		return f, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// writing returns a function for writeStream that writes data.
func writing(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}
