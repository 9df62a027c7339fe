package store

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// unpacked is a stream that a test can change.
type unpacked struct {
	*streamHeader
	contents [][]byte
}

func unpackStream(t *testing.T, r io.Reader) *unpacked {
	t.Helper()
	h, err := readStreamHeader(r)
	u := &unpacked{streamHeader: h}
	if err == nil {
		err = readFiles(r, h, func(_ string, read func(io.Writer) error) error {
			var b bytes.Buffer
			err := read(&b)
			u.contents = append(u.contents, b.Bytes())
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// pack returns the stream, with correct checksums.
func (u *unpacked) pack() []byte {
	for i := range u.files {
		u.files[i].size = int64(len(u.contents[i]))
	}
	out := bytes.NewBuffer(u.append(nil))
	for _, b := range u.contents {
		sum, _ := copySummed(out, bytes.NewReader(b), int64(len(b)))
		out.Write(sum)
	}
	return append(out.Bytes(), streamTrailer...)
}

func (u *unpacked) find(part string) int {
	return slices.IndexFunc(u.files, func(f fileInfo) bool { return strings.Contains(f.name, part) })
}

func (u *unpacked) drop(part string) {
	for i := u.find(part); i >= 0; i = u.find(part) {
		u.files, u.contents = slices.Delete(u.files, i, i+1), slices.Delete(u.contents, i, i+1)
	}
}

// streamWith returns the stream of a small store, into whose engine the given rows were written.
func streamWith(t *testing.T, rows ...[]byte) *unpacked {
	l := &memberLog{t: t, s: openMem(t, vfs.NewMem())}
	l.configure("a")
	for pair := range slices.Chunk(rows, 2) {
		if err := l.s.eng.Load().DB.Set(pair[0], pair[1], pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	c, err := l.s.Checkpoint()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r := c.Reader([16]byte{1})
	defer r.Close()
	return unpackStream(t, r)
}

// wantRefused checks that neither VerifyStream nor Restore accepts a stream whose checksums are
// right.
func wantRefused(t *testing.T, what string, u *unpacked, want error) {
	t.Helper()
	b := u.pack()
	if _, err := VerifyStream(bytes.NewReader(b)); !errors.Is(err, want) {
		t.Errorf("%s: VerifyStream returned %v, want %v", what, err, want)
	}
	s, _, err := Restore("state", Options{FS: vfs.NewMem()}, bytes.NewReader(b))
	if err == nil {
		err = errors.Join(s.Bootstrap([]byte("c"), nil), s.Close())
	}
	if !errors.Is(err, want) {
		t.Errorf("%s: Restore returned %v, want %v", what, err, want)
	}
}

func TestVerifyRefusesWhatRestoreRefuses(t *testing.T) {
	for format, stream := range map[string]func() *unpacked{
		"format 0": func() *unpacked { return unpackStream(t, bytes.NewReader(oldBackup(t))) },
		"format 1": func() *unpacked { return streamWith(t) },
	} {
		if _, err := VerifyStream(bytes.NewReader(stream().pack())); err != nil {
			t.Errorf("VerifyStream refuses an intact stream of %s: %v", format, err)
		}
		for what, change := range map[string]func(u *unpacked){
			"no tables":             func(u *unpacked) { u.drop(".sst") },
			"no manifest":           func(u *unpacked) { u.drop("MANIFEST") },
			"no files":              func(u *unpacked) { u.drop("") },
			"damaged table":         func(u *unpacked) { u.contents[u.find(".sst")][5] ^= 1 },
			"long name":             func(u *unpacked) { u.files[0].name = strings.Repeat("n", 256) },
			"another state":         func(u *unpacked) { u.State.Revision++ },
			"another format":        func(u *unpacked) { u.State = u.State.converted() },
			"another configuration": func(u *unpacked) { u.Config = []byte("other") },
		} {
			u := stream()
			change(u)
			wantRefused(t, format+", "+what, u, kv.ErrCorrupt)
		}
	}
	wantRefused(t, "newer row", streamWith(t, row.LeaseKey(1), []byte{leaseVersion + 1}), kv.ErrFormatTooNew)
	wantRefused(t, "short row", streamWith(t, row.SessionKey(command.SessionID{1}), []byte{sessionVersion}), kv.ErrCorrupt)
	last := State{Index: 1, Revision: math.MaxInt64}
	wantRefused(t, "last revision", streamWith(t, row.StateKey, last.append(nil)), kv.ErrInvalidArgument)
}

// TestVerifyLargePipe verifies a stream that can neither be read twice nor be kept in memory.
func TestVerifyLargePipe(t *testing.T) {
	sweep.Heavy(t)
	u, temp := streamWith(t), t.TempDir()
	t.Setenv("TMPDIR", temp)
	padding := make([]byte, 65<<20)
	u.files, u.contents = slices.Insert(u.files, 0, fileInfo{name: "padding"}), slices.Insert(u.contents, 0, padding)
	if info, err := VerifyStream(bytes.NewBuffer(u.pack())); err != nil || info.State != u.State {
		t.Errorf("VerifyStream: %+v, %v", info, err)
	}
	if left, err := os.ReadDir(temp); len(left) > 0 || err != nil {
		t.Errorf("temporary files: %v, %v", left, err)
	}
}
