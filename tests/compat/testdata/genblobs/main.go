// Command genblobs prints a compressed backup of a store with blobs. See ../../README.md.
package main

import (
	"compress/gzip"
	"context"
	"log"
	"os"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/encrypt"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func main() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "genblobs"))
	defer os.RemoveAll(dir)
	db := must(replkv.Open(replkv.Config{Dir: dir}))
	defer db.Close()

	files := blob.Bucket{Store: db, Prefix: "files/"}
	must(files.Put(ctx, "chunked", strings.NewReader(strings.Repeat("0123456789abc", 40_400))))
	must(files.Put(ctx, "small", strings.NewReader("hello\nworld")))
	must(files.Put(ctx, "wrapped", strings.NewReader("\xffRKE looks encrypted")))
	must(files.Create(ctx, "growing"))
	for range 3 {
		must(files.Append(ctx, "growing", []byte(strings.Repeat("a line\n", 400))))
	}

	files.Cipher = must(encrypt.New("J5QWY3LPOJSXG5DFNZ2GK4TFMQQHI2DJOM"))
	must(files.Create(ctx, "encrypted"))
	must(files.Append(ctx, "encrypted", []byte(strings.Repeat("secret\n", 600))))
	must(files.Append(ctx, "encrypted", []byte("tail")))
	must(files.Finish(ctx, "encrypted"))

	out := gzip.NewWriter(os.Stdout)
	must(db.Backup(ctx, out))
	check(out.Close())
}
