package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/kv"
)

const chunkBytes = 256 << 10

// testBucket is a bucket in a store that the command can reach.
type testBucket struct {
	blob.Bucket
	t     *testing.T
	db    *replkv.DB
	flags []string
}

// newBucket returns a bucket whose prefix ends like the folder of the heads, n/.
func newBucket(t *testing.T) testBucket {
	db, flags := reachableStore(t)
	return testBucket{blob.Bucket{Store: db, Prefix: "admin/"}, t, db, flags}
}

func noise(seed byte, n int) []byte {
	data := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

func testCipher(t *testing.T) *encrypt.Cipher {
	c, err := encrypt.New(strings.Repeat("0123456789abcdef", 4))
	succeeds(t, err)
	return c
}

func (b testBucket) call(code int, want string, args ...string) string {
	b.t.Helper()
	return call(b.t, code, want, slices.Concat(args, b.flags)...)
}

func (b testBucket) put(name string, data []byte, opts ...kv.SetOption) blob.Info {
	b.t.Helper()
	info, err := b.Put(b.t.Context(), name, bytes.NewReader(data), opts...)
	succeeds(b.t, err)
	return info
}

// grow appends to the blob "log", and creates it first if necessary.
func (b testBucket) grow(pieces ...[]byte) {
	b.t.Helper()
	if _, err := b.Stat(b.t.Context(), "log"); err != nil {
		_, err = b.Create(b.t.Context(), "log")
		succeeds(b.t, err)
	}
	for _, piece := range pieces {
		_, err := b.Append(b.t.Context(), "log", piece)
		succeeds(b.t, err)
	}
}

func (b testBucket) read(name string) ([]byte, error) {
	r, err := b.Open(b.t.Context(), name)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func (b testBucket) want(name string, pieces ...[]byte) {
	b.t.Helper()
	want := slices.Concat(pieces...)
	if got, err := b.read(name); err != nil || !bytes.Equal(got, want) {
		b.t.Errorf("blob %q has other content: %d bytes, %v; want %d bytes", name, len(got), err, len(want))
	}
}

func (b testBucket) chunks() int64 {
	b.t.Helper()
	n, err := b.db.Count(b.t.Context(), kv.Prefix(b.Prefix+"c/"))
	succeeds(b.t, err)
	return n
}

func (b testBucket) wantChunks(want int64) {
	b.t.Helper()
	if n := b.chunks(); n != want {
		b.t.Errorf("the bucket has %d chunks, want %d", n, want)
	}
}

func (b testBucket) export() string { return b.call(0, "", "export", b.Prefix) }

// upload starts a Put, and waits until it has stored the chunks of first. finish completes it.
func (b testBucket) upload(name string, first []byte) (finish func(rest []byte) error) {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		_, err := b.Put(b.t.Context(), name, r)
		r.Close()
		done <- err
	}()
	before := b.chunks()
	w.Write(first)
	for end := time.Now().Add(30 * time.Second); b.chunks() < before+int64(len(first)/chunkBytes); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatal("the upload has not stored its chunks")
		}
	}
	return func(rest []byte) error {
		w.Write(rest)
		w.Close()
		return <-done
	}
}

// eachRestore runs a test for each command that brings earlier keys back. save returns the command
// line for the bucket's present data.
func eachRestore(t *testing.T, test func(b testBucket, save func() []string)) {
	for _, way := range []string{"import", "history", "backup", "history --delete", "backup --delete"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			b, words := newBucket(t), strings.Fields(way)
			test(b, func() []string {
				history, backup := presentSources(t, b.db)
				copying := append([]string{"copy", b.Prefix}, words[1:]...)
				return map[string][]string{
					"import":  {"import", tempFile(t, b.export())},
					"history": slices.Concat(copying, history),
					"backup":  slices.Concat(copying, backup),
				}[words[0]]
			})
		})
	}
}

func TestExportMovesBlobsToAnotherPrefix(t *testing.T) {
	t.Parallel()
	from, to := newBucket(t), newBucket(t)
	contents := map[string][]byte{
		"empty":      {},
		"n/binary":   noise(1, 40*chunkBytes+9), // more than a page
		"text":       bytes.Repeat([]byte("é\x00\"\u009b"), chunkBytes),
		"like a key": bytes.Repeat([]byte(sealed.Magic), chunkBytes/2+1),
	}
	for name, data := range contents {
		from.put(name, data, kv.TTL(time.Hour))
	}
	from.Cipher = testCipher(t)
	from.put("secret", noise(2, chunkBytes+9))
	to.Prefix = "moved/"
	file := tempFile(t, strings.ReplaceAll(from.export(), `{"key":"admin/`, `{"key":"moved/`))
	for range 2 {
		to.call(0, "", "import", file)
		for name, data := range contents {
			to.want(name, data)
		}
		to.wantChunks(from.chunks())
		if lease := leaseOfKey(t, to.db, "moved/n/n/binary"); len(lease.Keys) != 41 {
			t.Errorf("the head's lease has %d keys, want the head and 40 chunks", len(lease.Keys))
		}
	}
	to.Cipher = from.Cipher
	to.want("secret", noise(2, chunkBytes+9))
}

func TestRestoreLeavesNoChunksOfTheOtherVersion(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		b.put("large", noise(1, 2*chunkBytes))
		b.put("small", noise(2, 9))
		restore := save()
		b.put("large", noise(3, 3*chunkBytes))
		b.put("small", noise(4, 4*chunkBytes))

		b.call(0, "", append(restore, "--if-absent")...)
		b.want("large", noise(3, 3*chunkBytes))
		b.want("small", noise(4, 4*chunkBytes))
		b.wantChunks(7)

		b.call(0, "", restore...)
		b.want("large", noise(1, 2*chunkBytes))
		b.want("small", noise(2, 9))
		b.wantChunks(2)
	})
}

func TestRestoredLogGrowsWithoutItsLaterChunks(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		for _, start := range [][]byte{noise(1, 100), noise(2, 5000)} {
			succeeds(b.t, b.Delete(b.t.Context(), "log"))
			b.grow(start)
			restore := save()
			b.grow(noise(3, 5000), noise(4, 5000))
			later := save()
			b.call(0, "", restore...)
			b.call(0, "", append(later, "--if-absent")...)
			b.grow(noise(5, 7000), noise(6, 7000))
			b.want("log", start, noise(5, 7000), noise(6, 7000))
		}
	})
}

// After a restore, a log can continue in another way than it did before, under the same ID.
func TestRestoreDoesNotMixTwoContinuationsOfALog(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		for _, size := range []int{5000, 6000, 9000} {
			succeeds(b.t, b.Delete(b.t.Context(), "log"))
			b.grow(noise(1, 5000))
			restore := save()
			b.grow(noise(2, 6000))
			undo := save()
			b.call(0, "", restore...)
			b.grow(noise(3, size))

			if code := run(b.t.Context(), slices.Concat(undo, b.flags), nil, io.Discard, io.Discard); code == 0 {
				b.t.Errorf("with a chunk of %d bytes, the command has not refused", size)
			}
			b.want("log", noise(1, 5000), noise(3, size))
			b.call(0, "", "blob", "rm", b.Prefix, "log")
			b.call(0, "", undo...)
			b.want("log", noise(1, 5000), noise(2, 6000))
		}
	})
}

func TestImportRefusesAHeadWithoutItsChunks(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.put("a", noise(1, 3*chunkBytes))
	lines := slices.Collect(strings.Lines(b.export()))
	b.put("a", noise(2, chunkBytes))
	b.call(exitUnknown, "2 of its 3 chunks", "import", tempFile(t, lines[0]+lines[2]+lines[3]))
	b.want("a", noise(2, chunkBytes))
	b.call(0, "", "import", tempFile(t, strings.Join(lines, "")))
	b.want("a", noise(1, 3*chunkBytes))
	b.wantChunks(3)
}

func TestRestoreBesideAReaderAndAnAppender(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		old := noise(1, 8*chunkBytes+9)
		b.put("log", old)
		restore := save()
		_, err := b.Create(b.t.Context(), "log")
		succeeds(b.t, err)
		ctx, stop := context.WithCancel(b.t.Context())
		var busy sync.WaitGroup
		busy.Go(func() {
			for err := error(nil); err == nil; { // the restored blob is finished
				_, err = b.Append(ctx, "log", bytes.Repeat([]byte("x"), 1000))
			}
		})
		busy.Go(func() {
			for ctx.Err() == nil {
				if got, err := b.read("log"); err != nil || !bytes.Equal(got, old) && len(bytes.Trim(got, "x")) > 0 {
					b.t.Errorf("a reader got neither version: %d bytes, %v", len(got), err)
					return
				}
			}
		})
		b.call(0, "", restore...)
		stop()
		busy.Wait()
		b.want("log", old)
		b.wantChunks(8)
	})
}

func TestRestoreFromTheMiddleOfAnUpload(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		data := noise(1, 6*chunkBytes)
		finish := b.upload("a", data[:2*chunkBytes+1])
		restore := save()
		succeeds(b.t, finish(data[2*chunkBytes+1:]))
		b.call(0, "", restore...)
		for item, err := range b.db.Scan(b.t.Context(), kv.Prefix(b.Prefix+"u/")) {
			succeeds(b.t, err)
			if strings.HasSuffix(item.Key, "/alive") {
				succeeds(b.t, b.db.Revoke(b.t.Context(), item.Lease))
			}
		}
		succeeds(b.t, b.Sweep(b.t.Context()))
		if slices.Contains(restore, "--delete") {
			b.call(exitNotFound, "", "blob", "get", b.Prefix, "a")
			b.wantChunks(0)
		} else {
			b.want("a", data)
		}
	})
}

func TestCopyKeepsTheChunksOfABlobThatStays(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.put("expired", noise(1, chunkBytes), kv.TTL(time.Hour))
	b.put("same", noise(2, chunkBytes))
	history, _ := presentSources(t, b.db)
	b.put("expired", noise(3, 2*chunkBytes)) // the old lease ends, so copy leaves this head alone
	b.put("later", noise(4, 3*chunkBytes))
	b.call(0, "4 deleted", append([]string{"copy", b.Prefix, "--delete"}, history...)...)
	b.want("expired", noise(3, 2*chunkBytes))
	b.wantChunks(3)
}

func TestExportLeavesOutAHeadWhoseChunksHaveEnded(t *testing.T) {
	t.Parallel()
	from, to := newBucket(t), newBucket(t)
	old := from.put("a", noise(1, chunkBytes), kv.TTL(time.Hour))
	from.put("a", noise(2, chunkBytes), kv.TTL(time.Hour))
	var out, notes strings.Builder
	code := run(t.Context(), append([]string{"export", "--revision", fmt.Sprint(old.Revision)}, from.flags...), nil, &out, &notes)
	if code != 0 || out.Len() > 0 || !strings.Contains(notes.String(), "2 keys left out") {
		t.Errorf("exit code %d, output %.100q, notes %q; want both keys left out", code, &out, &notes)
	}
	to.call(0, "", "import", tempFile(t, out.String()))
}

func TestChunkIsNotTakenForALock(t *testing.T) {
	t.Parallel()
	from, to := newBucket(t), newBucket(t)
	lease, err := from.db.Grant(t.Context(), time.Hour, kv.WithLeaseID(chunkBytes))
	succeeds(t, err)
	from.put("a", noise(1, 2*chunkBytes), kv.WithLease(lease))
	to.call(0, "3 keys written", "import", tempFile(t, from.export()))
	to.want("a", noise(1, 2*chunkBytes))
}

func TestCredentialRestoresItsOwnBlobs(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.flags = issueTo(t, b.flags, "--write", b.Prefix)
	b.put("a", noise(1, chunkBytes))
	file := tempFile(t, b.export())
	b.call(0, "", "blob", "put", b.Prefix, "a", tempFile(t, string(noise(2, 2*chunkBytes))))
	b.call(0, "", "import", file)
	b.want("a", noise(1, chunkBytes))
	b.wantChunks(1)
}

func TestRestoreRefusesAPlainBlobOverAnEncryptedOne(t *testing.T) {
	eachRestore(t, func(b testBucket, save func() []string) {
		b.put("a", noise(1, chunkBytes))
		restore := save()
		encrypted := b
		encrypted.Cipher = testCipher(b.t)
		encrypted.put("a", noise(2, chunkBytes))
		b.call(exitUnknown, "--force", restore...)
		encrypted.want("a", noise(2, chunkBytes))
		b.call(0, "", append(restore, "--force")...)
		b.want("a", noise(1, chunkBytes))
		b.wantChunks(1)
	})
}

func TestVersionsOfADocumentAreNotTakenForChunks(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	versions := func(letter string, numbers ...int) string {
		var text strings.Builder
		for _, n := range numbers {
			fmt.Fprintf(&text, `{"key":"doc/EDILLYZKOUWXLUVSRIPVGL3ZUB/%016x","value":"%d%s"}`+"\n", n, n, strings.Repeat(letter, 5000))
		}
		return tempFile(t, text.String())
	}
	for _, flags := range [][]string{b.flags, issueTo(t, b.flags, "--write", "doc/")} {
		b.flags = flags
		for _, letter := range []string{"a", "b"} {
			b.call(0, "4 keys written", "import", versions(letter, 1, 2, 10_000, 10_001))
		}
		history, _ := presentSources(t, b.db)
		b.call(0, "", "import", versions("c", 2, 3))
		b.call(0, "1 deleted", append([]string{"copy", "doc/", "--delete"}, history...)...)
	}
}

func TestCopyDeletesABlobBesideOtherKeys(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	b.call(0, "", "set", b.Prefix+"p", "1")
	history, _ := presentSources(t, b.db)
	b.put("a", noise(1, 2*chunkBytes))
	b.call(0, "3 deleted", append([]string{"copy", b.Prefix, "--delete"}, history...)...)
	b.wantChunks(0)
}

func TestHeadIsNotTakenForALock(t *testing.T) {
	t.Parallel()
	from, to := newBucket(t), newBucket(t)
	from.put("a", nil)
	history, _ := presentSources(t, from.db)
	lease, err := from.db.Grant(t.Context(), time.Hour)
	succeeds(t, err)
	name := fmt.Sprintf("%016x", int64(lease))
	from.put(name, noise(1, 2*chunkBytes), kv.WithLease(lease))
	to.call(0, "4 keys written", "import", tempFile(t, from.export()))
	to.want(name, noise(1, 2*chunkBytes))

	from.call(0, "3 deleted", append([]string{"copy", from.Prefix, "--delete"}, history...)...)
	from.wantChunks(0)
}

func TestImportDoesNotAdoptTheChunksOfAStoppedOne(t *testing.T) {
	for other, code := range map[int]int{6000: exitConflict, 20_000: exitUnknown} { // the latter writes a chunk first
		from, to := newBucket(t), newBucket(t)
		from.grow(noise(1, 5000))
		early := tempFile(t, from.export())
		from.grow(noise(2, other))
		lines := slices.Collect(strings.Lines(from.export()))
		to.call(0, "", "import", tempFile(t, strings.Join(lines[:len(lines)-1], ""))) // all but the head
		from.call(0, "", "import", early)
		from.grow(noise(3, 6000))
		to.call(code, "do not fit the blob", "import", "--if-absent", tempFile(t, from.export()))
		if _, err := to.read("log"); !errors.Is(err, kv.ErrNotFound) {
			t.Errorf("reading the blob gives %v, want ErrNotFound", err)
		}
	}
}

func TestHeadIsNotTakenForAChunk(t *testing.T) {
	const name = "doc/AAAAAAAAAAAAAAAAAAAAAAAAAA/0000000000000001"
	b := newBucket(t)
	b.put(name, noise(1, 2*chunkBytes+4090))
	earlier := tempFile(t, b.export())
	b.put(name, noise(2, chunkBytes))
	b.call(0, "", "import", earlier)
	b.want(name, noise(1, 2*chunkBytes+4090))
	b.wantChunks(2)
}
