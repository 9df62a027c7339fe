package store

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// TestCorruptTable checks that a compaction that finds damaged data stops the store, and that the
// store can then be closed. If the store kept running, the engine would keep the CPU busy by
// compacting the same files forever.
func TestCorruptTable(t *testing.T) {
	sweep.Heavy(t)
	t.Run("data", func(t *testing.T) { corruptTable(t, 0) })
	t.Run("index", func(t *testing.T) { corruptTable(t, 1200) })
	t.Run("properties", func(t *testing.T) { corruptTable(t, 500) })
}

func corruptTable(t *testing.T, fromEnd int64) {
	mem := disk.NewMem()
	fatal := make(chan error, 1)
	open := func() *loader {
		s, err := Open("dir", Options{FS: mem, CacheBytes: 4 << 10, OnFatal: func(err error) { fatal <- err }})
		if err != nil {
			t.Fatal(err)
		}
		return &loader{tb: t, s: s, index: s.State().Index}
	}
	l := open()
	if _, err := l.s.Apply([]Entry{openSessionEntry(1)}); err != nil {
		t.Fatal(err)
	}
	l.index = 1
	for range 3 {
		l.fill(2000)
		if _, err := l.s.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if fromEnd > 0 { // a store with a damaged index cannot be opened
		flipTables(t, mem, fromEnd)
	} else {
		if err := l.s.Close(); err != nil {
			t.Fatal(err)
		}
		flipTables(t, mem, fromEnd)
		seq := l.seq
		l = open()
		l.seq = seq
	}
	timeout := time.After(time.Minute)
	for {
		select {
		case err := <-fatal:
			if !errors.Is(err, kv.ErrCorrupt) {
				t.Errorf("OnFatal(%v)", err)
			}
			if err := l.s.Close(); errors.Is(err, ErrEngineLeft) {
				t.Error("the engine was not closed")
			}
			return
		case <-timeout:
			t.Fatal("the damage was not detected")
		default:
		}
		// Each new table spans all keys, so Pebble soon compacts it with the damaged ones.
		_, err := l.s.Apply([]Entry{l.entry([]*command.Op{{Kind: command.Set, Key: benchKey(0)}, {Kind: command.Set, Key: benchKey(1999)}})})
		if err == nil {
			err = l.s.eng.Load().flushAll()
		}
		if err != nil && !errors.Is(err, kv.ErrCorrupt) {
			t.Fatal(err)
		}
	}
}

// flipTables flips a bit in every table of the state. fromEnd is how far that bit is from the end
// of the file. If it is 0, flipTables flips a bit in the middle of each large table and skips the
// small ones, because these contain rows that Open reads.
func flipTables(t *testing.T, fs disk.FS, fromEnd int64) {
	t.Helper()
	dirs, err := fs.List("dir")
	if err != nil {
		t.Fatal(err)
	}
	flipped := 0
	for _, dir := range dirs {
		names, _ := fs.List(fs.PathJoin("dir", dir)) // an error means that this is a file
		for _, name := range names {
			if !strings.HasSuffix(name, ".sst") {
				continue
			}
			path := fs.PathJoin("dir", dir, name)
			info, err := fs.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if fromEnd == 0 && info.Size() < 8<<10 {
				continue
			}
			at := info.Size() / 2
			if fromEnd > 0 {
				at = info.Size() - fromEnd
			}
			flipBit(t, fs, path, at)
			flipped++
		}
	}
	if flipped == 0 {
		t.Fatal("there are no tables")
	}
}

func flipBit(t *testing.T, fs disk.FS, path string, at int64) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	b[0] ^= 1
	_, err2 := f.WriteAt(b[:], at)
	if err := errors.Join(err, err2, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDamageDoesNotSpread checks that a damaged file stops the store and is not sent to another
// member or to a backup.
func TestDamageDoesNotSpread(t *testing.T) {
	fs := disk.NewMem()
	for _, kind := range []string{".sst", ".blob"} {
		s, err := Open("dir"+kind, Options{FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		l := &loader{tb: t, s: s, index: 1}
		if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
			t.Fatal(err)
		}
		l.fill(2000)
		c, err := s.Checkpoint()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		read := func() error {
			r := c.Reader([16]byte{1})
			_, err := io.Copy(io.Discard, r)
			return errors.Join(err, r.Close())
		}
		if err := read(); err != nil {
			t.Fatal(err)
		}
		flipped := 0
		for _, f := range c.files {
			if !strings.HasSuffix(f.name, kind) {
				continue
			}
			for _, at := range []int64{0, f.size / 3, f.size / 2, f.size - 200, f.size - 1} {
				flipped++
				flipBit(t, fs, fs.PathJoin(c.dir, f.name), at)
				if err := read(); !errors.Is(err, kv.ErrCorrupt) || !errors.Is(s.Err(), kv.ErrCorrupt) {
					t.Errorf("%s with a flipped bit at %d of %d: %v; the store: %v", f.name, at, f.size, err, s.Err())
				}
				flipBit(t, fs, fs.PathJoin(c.dir, f.name), at)
			}
		}
		if flipped == 0 {
			t.Errorf("no %s file", kind)
		}
		if err := read(); err != nil {
			t.Error(err)
		}
	}
}
