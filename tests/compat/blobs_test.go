package compat

import (
	"compress/gzip"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/store/disk"
)

// TestStoredBlobs reads, continues and deletes the blobs that testdata/genblobs has written.
func TestStoredBlobs(t *testing.T) {
	ctx, cfg := testContext(t), config(disk.NewMem(), "data")
	f, err := os.Open("testdata/blobs.backup.gz")
	check(t, err)
	defer f.Close()
	backup, err := gzip.NewReader(f)
	check(t, err)
	_, err = replkv.Restore(ctx, cfg, backup)
	check(t, err)
	cipher, err := encrypt.New("J5QWY3LPOJSXG5DFNZ2GK4TFMQQHI2DJOM")
	check(t, err)

	with(t, cfg, func(db *replkv.DB) {
		for _, c := range []struct {
			name    string
			content string
			growing bool
			cipher  *encrypt.Cipher
		}{
			{name: "chunked", content: strings.Repeat("0123456789abc", 40_400)},
			{name: "small", content: "hello\nworld"},
			{name: "wrapped", content: "\xffRKE looks encrypted"},
			{name: "growing", content: strings.Repeat("a line\n", 1200), growing: true},
			{name: "encrypted", content: strings.Repeat("secret\n", 600) + "tail", cipher: cipher},
		} {
			files := blob.Bucket{Store: db, Prefix: "files/", Cipher: c.cipher}
			info, err := files.Stat(ctx, c.name)
			check(t, err)
			if info.Size != int64(len(c.content)) || info.Growing != c.growing || info.Modified.IsZero() {
				t.Errorf("%s is described as %+v", c.name, info)
			}
			if c.growing {
				more := strings.Repeat("more\n", 1000)
				_, err = files.Append(ctx, c.name, []byte(more))
				check(t, err)
				c.content += more
			}
			r, err := files.Open(ctx, c.name)
			check(t, err)
			if got, err := io.ReadAll(r); err != nil || string(got) != c.content {
				t.Errorf("%s has other content: %d bytes, %v; want %d bytes", c.name, len(got), err, len(c.content))
			}
			check(t, files.Delete(ctx, c.name))
		}
		if n, err := db.Count(ctx, replkv.All()); n != 0 || err != nil {
			t.Errorf("%d keys are left, %v", n, err)
		}
	})
}
