package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/kv"
)

// pipe runs a command with the given stdin, and returns its stdout and stderr.
func (b testBucket) pipe(ctx context.Context, in io.Reader, code int, args ...string) (out, notes string) {
	b.t.Helper()
	var stdout, stderr strings.Builder
	if got := run(ctx, slices.Concat(args, b.flags), in, &stdout, &stderr); got != code {
		b.t.Errorf("replkv %.100q: exit code %d, want %d: %s", args, got, code, &stderr)
	}
	return stdout.String(), stderr.String()
}

func wantOnlyFile(t *testing.T, name string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has other content: %d bytes, %v; want %d bytes", len(got), err, len(want))
	}
	if files, err := os.ReadDir(filepath.Dir(name)); err != nil || len(files) != 1 {
		t.Errorf("its directory has %v, %v; want no other file", files, err)
	}
}

func TestBlobBytesPassUnchanged(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	for _, data := range [][]byte{{}, []byte("\ufeffa\r\n"), []byte(sealed.Magic + "x"), []byte("age-encryption.org/v1"), noise(1, 5*chunkBytes+9)} {
		b.call(0, "", "blob", "put", b.Prefix, "from/file", tempFile(t, string(data)))
		b.want("from/file", data)
		b.pipe(t.Context(), bytes.NewReader(data), 0, "blob", "put", b.Prefix, "stdin", "-")
		if out, _ := b.pipe(t.Context(), nil, 0, "blob", "get", b.Prefix, "stdin"); out != string(data) {
			t.Errorf("get prints other content: %d bytes, want %d", len(out), len(data))
		}
		file := tempFile(t, "earlier content")
		b.call(0, "", "blob", "get", b.Prefix, "stdin", file)
		wantOnlyFile(t, file, data)
	}
	b.call(0, "", "blob", "rm", b.Prefix, "stdin")
	b.call(exitNotFound, `name "stdin"`, "blob", "rm", b.Prefix, "stdin")
	b.call(exitNotFound, `name "stdin"`, "blob", "get", b.Prefix, "stdin")
	b.wantChunks(5)
}

func TestBlobList(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.put("a\x1b[2J\n", noise(1, 3))
	b.put("b\xff", nil)
	b.grow(noise(2, 5000))
	out := b.call(0, `"a\x1b[2J\n"`+"\t3\t", "blob", "ls", b.Prefix)
	if strings.Count(out, "\n") != 3 {
		t.Errorf("ls prints %q, want three lines", out)
	}
	b.call(0, `"nameBase64":"Yv8="`, "blob", "ls", b.Prefix, "b", "-o", "json")
	var got struct {
		Name    string
		Size    int64
		Growing bool
	}
	succeeds(t, json.Unmarshal([]byte(b.call(0, "", "blob", "ls", b.Prefix, "l*", "-o", "json")), &got))
	if got.Name != "log" || got.Size != 5000 || !got.Growing {
		t.Errorf("ls prints %+v, want the growing log of 5000 bytes", got)
	}
}

func TestBlobCommandsExplainAWrongBucket(t *testing.T) {
	t.Parallel()
	b, file := newBucket(t), tempFile(t, "text")
	b.Prefix = "tenants/1/files/"
	b.call(0, "first blob", "blob", "put", b.Prefix, "a", file)
	for _, args := range [][]string{{"ls"}, {"get", "a"}, {"rm", "a"}, {"put", "a", file}} {
		with := func(bucket string) []string {
			return slices.Concat([]string{"blob", args[0], bucket}, args[1:], b.flags)
		}
		changesNothing(t, b.db, exitUsage, "as in tenants/1/files/", with("tenants/1/files")...)
		changesNothing(t, b.db, exitUsage, "BUCKET is empty", with("")...)
		if args[0] == "put" {
			changesNothing(t, b.db, exitUsage, "is not a bucket", with("tenants/1/")...)
		} else {
			changesNothing(t, b.db, exitNotFound, "has no blobs", with("tenants/1/")...)
		}
	}
	b.Prefix = "plain"
	b.call(0, "", "blob", "put", "plain*", "a", file)
	b.want("a", []byte("text"))
}

// stalled cancels a context, and then blocks like a terminal until the test has ended.
type stalled struct {
	cancel context.CancelFunc
	ended  <-chan struct{}
}

func (s stalled) Read([]byte) (int, error) {
	s.cancel()
	<-s.ended
	return 0, io.EOF
}

func TestBlobPutLosesNothing(t *testing.T) {
	t.Parallel()
	b, file := newBucket(t), tempFile(t, "text")
	b.put("a", noise(1, chunkBytes))
	put := func(name, file string) []string {
		return append([]string{"blob", "put", b.Prefix, name, file}, b.flags...)
	}
	changesNothing(t, b.db, exitFailed, "no such file", put("a", file+".missing")...)
	changesNothing(t, b.db, exitFailed, "is a directory", put("a", t.TempDir())...)
	changesNothing(t, b.db, exitUsage, "empty", put("", file)...)
	changesNothing(t, b.db, exitFailed, "too large", put(strings.Repeat("x", 70_000), file)...)
	changesNothing(t, b.db, exitUsage, "missing FILE", "blob", "put", b.Prefix, "a")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, c := range []struct {
		end  io.Reader
		want string
	}{{iotest.ErrReader(errors.New("broken source")), "broken source"}, {stalled{cancel, t.Context().Done()}, "canceled"}} {
		in := io.MultiReader(bytes.NewReader(noise(2, 3*chunkBytes)), c.end)
		if _, notes := b.pipe(ctx, in, exitFailed, "blob", "put", b.Prefix, "a", "-"); !strings.Contains(notes, c.want) {
			t.Errorf("put prints %q, want %q", notes, c.want)
		}
		b.want("a", noise(1, chunkBytes))
		b.wantChunks(1)
	}
}

func TestBlobGetKeepsTheFileIfItFails(t *testing.T) {
	t.Parallel()
	b, file := newBucket(t), tempFile(t, "earlier content")
	info := b.put("damaged", noise(1, 8*chunkBytes))
	_, err := b.db.Delete(t.Context(), b.Prefix+"c/"+info.ID+"/0000000000180000")
	succeeds(t, err)
	b.call(exitFailed, "corrupt", "blob", "get", b.Prefix, "damaged", file)
	b.call(exitNotFound, "not found", "blob", "get", b.Prefix, "missing", file)
	b.call(exitUsage, "is a directory", "blob", "get", b.Prefix, "damaged", filepath.Dir(file))
	wantOnlyFile(t, file, []byte("earlier content"))
}

func TestBlobCommandsLeaveEncryptedContentAlone(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.Cipher = testCipher(t)
	for _, size := range []int{9, chunkBytes, chunkBytes + 9} {
		b.put("a", noise(1, size))
		if out, notes := b.pipe(t.Context(), nil, exitFailed, "blob", "get", b.Prefix, "a"); out != "" || !strings.Contains(notes, "is encrypted") {
			t.Errorf("get prints %d bytes and %q, want only a refusal", len(out), notes)
		}
		b.call(exitFailed, "is encrypted", "blob", "put", b.Prefix, "a", tempFile(t, "text"))
		b.want("a", noise(1, size))
		b.call(0, "a\t", "blob", "ls", b.Prefix)
		b.call(0, "", "blob", "rm", b.Prefix, "a")
		b.wantChunks(0)
	}
}

func TestBlobOfAStoppedStore(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), noise(1, 2*chunkBytes+9)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	succeeds(t, err)
	_, err = blob.Bucket{Store: db, Prefix: "files/"}.Put(t.Context(), "a", bytes.NewReader(data))
	succeeds(t, errors.Join(err, db.Close()))
	call(t, 0, "a\t524297\t", "blob", "ls", "files/", "--dir", dir)
	file := tempFile(t, "")
	call(t, 0, "", "blob", "get", "files/", "a", file, "--dir", dir)
	wantOnlyFile(t, file, data)
	call(t, exitUsage, "--dir only reads", "blob", "rm", "files/", "a", "--dir", dir)
}

func TestBlobIsSuggestedForALargeValue(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	const advice = "package blob, or with replkv blob put"
	for _, size := range []int{2 << 20, 5 << 20, maxInput + 1} { // refused by the member, the client and the command
		if _, notes := b.pipe(t.Context(), bytes.NewReader(make([]byte, size)), exitFailed, "set", "k"); !strings.Contains(notes, advice) {
			t.Errorf("a value of %d bytes gets %q, want %q", size, notes, advice)
		}
	}
	if _, err := b.db.Set(t.Context(), "k", make([]byte, 2<<20)); !errors.Is(err, kv.ErrTooLarge) || !strings.Contains(err.Error(), advice) {
		t.Errorf("an embedded Set returns %v, want %q", err, advice)
	}
	value := strings.Repeat("v", 1<<20)
	for _, args := range [][]string{
		{"set", strings.Repeat("k", 70_000), "v"},
		{"set", strings.Repeat("k", 5<<20), "v"},
		{"txn", "set a " + value, "set b " + value, "set c " + value, "set d " + value, "set e " + value},
	} {
		if _, notes := b.pipe(t.Context(), nil, exitFailed, args...); !strings.Contains(notes, "too large") || strings.Contains(notes, "blob") {
			t.Errorf("%.20q gets %.200q, want no word of blobs", args, notes)
		}
	}
}

func TestBlobGetUsesTheGivenFileName(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.put("a", []byte("text"))
	long := filepath.Join(t.TempDir(), strings.Repeat("x", 250))
	b.call(0, "", "blob", "get", b.Prefix, "a", long)
	wantOnlyFile(t, long, []byte("text"))
	b.call(exitFailed, "file: ", "blob", "get", b.Prefix, "a", filepath.Join(t.TempDir(), "missing", "file"))
	b.call(exitUsage, "FILE is empty", "blob", "get", b.Prefix, "a", "")
}
