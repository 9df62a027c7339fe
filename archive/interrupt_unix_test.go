//go:build unix

package archive_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/archive"
)

// Opening a FIFO hangs, like a file on a server that is gone.
func TestHangingFileIsGivenUp(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "object")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	r, err := archive.Dir(filepath.Dir(fifo)).Get(ctx, "object")
	if err == nil {
		_, err = io.ReadAll(r)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the error of the context", err)
	}
	if w, err := os.OpenFile(fifo, os.O_RDWR, 0); err == nil { // ends the call in the background
		w.Close()
	}
}
