//go:build full && linux

package hostile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// All members' disks fill up, first because of writes and then because of another program.
func TestFullDisks(t *testing.T) {
	const mib = 1 << 20
	dir := t.TempDir()
	for i := range members {
		at := filepath.Join(dir, fmt.Sprintf("m%d", i))
		if err := os.Mkdir(at, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", at, "tmpfs", 0, "size=200m"); err != nil {
			t.Skip("needs root: ", err)
		}
		t.Cleanup(func() {
			if err := syscall.Unmount(at, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
	c := startIn(t, dir)
	kv, value := c.client(c.addrs...), make([]byte, mib/2)
	rand.Read(value) // random, so that it does not compress
	key := func(i int) string { return fmt.Sprintf("fill/%04d", i) }
	written := 0
	for ; written < 1000; written++ {
		_, err := kv.Set(t.Context(), key(written), value)
		if errors.Is(err, replkv.ErrQuota) {
			break
		}
		if err != nil {
			t.Fatalf("after %d writes: %v", written, err)
		}
	}
	if written == 1000 {
		t.Fatal("more data was written than fits on the disks")
	}
	t.Logf("%d MiB were written", written/2)

	var fillers []string
	for i := range members {
		name := filepath.Join(c.Members[i].Dir, "filler")
		fillers = append(fillers, name)
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, err = f.Write(value)
		}
		f.Close()
		c.Members[i].Kill()
		c.run(i)
	}
	// The disks are still full, but the members must be able to start, and to delete keys.
	for i := range written {
		for end := time.Now().Add(30 * time.Second); ; {
			_, err := kv.Delete(t.Context(), key(i))
			if err == nil {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("delete on full disks: %v", err)
			}
		}
	}
	if _, err := kv.Set(t.Context(), "one", value); !errors.Is(err, replkv.ErrQuota) {
		t.Errorf("a write on full disks: %v, want ErrQuota", err)
	}
	for _, name := range fillers {
		if err := os.Remove(name); err != nil {
			t.Error(err)
		}
	}
	c.healthy()
}
