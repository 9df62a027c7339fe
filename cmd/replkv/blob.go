package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/kv"
)

const bucketHelp = `

BUCKET is the Prefix of a program's blob.Bucket, after the prefix of its Sub, if it has one. If it ends in
a letter or a digit, put a * after it. Exit code 4 if there is no such blob, or if the bucket is empty.`

func (a *app) blobCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "blob",
		Short:   "Store, read, list and delete files and other large values",
		Example: "  replkv blob put files/ report.pdf ./report.pdf\n  replkv blob ls files/",
	}
	put := withClient(timeout, &cobra.Command{
		Use:   "put BUCKET NAME FILE",
		Short: "Store a file as a blob, and print the revision",
		Args:  cobra.ExactArgs(3),
		Long: `Store a file as a blob without a TTL, and print the revision. FILE may be "-" for stdin. The blob is replaced
only when the whole file has arrived. put refuses to replace an encrypted blob.

BUCKET is the Prefix of a program's blob.Bucket, as for blob get. put begins a new bucket only where there
are no other keys.`,
		Example: "  replkv blob put files/ report.pdf ./report.pdf\n  gzip < app.log | replkv blob put files/ logs/app.gz -",
	}, a.putBlob)
	get := withData(&cobra.Command{
		Use:   "get BUCKET NAME [FILE]",
		Short: "Write a blob to a file or to stdout",
		Args:  cobra.RangeArgs(2, 3),
		Long: `Write a blob to FILE, or to stdout unless that is a terminal. The file gets its name only when it is complete,
and only its owner can read it. get cannot read an encrypted blob.` + bucketHelp,
		Example: "  replkv blob get files/ report.pdf ./report.pdf\n  replkv blob get files/ logs/app.gz | gunzip",
	}, a.getBlob)
	ls := withData(&cobra.Command{
		Use:     "ls BUCKET [PREFIX]",
		Short:   "List blobs",
		Args:    cobra.RangeArgs(1, 2),
		Long:    "List the blobs whose names begin with PREFIX: name, bytes and time of the last change, separated by tabs." + bucketHelp,
		Example: "  replkv blob ls files/\n  replkv blob ls files/ logs/ -o json",
	}, a.listBlobs)
	rm := withClient(timeout, &cobra.Command{
		Use:     "rm BUCKET NAME",
		Short:   "Delete a blob",
		Args:    cobra.ExactArgs(2),
		Long:    "Delete a blob." + bucketHelp,
		Example: "  replkv blob rm files/ report.pdf",
	}, removeBlob)
	refusesDir(put)
	refusesDir(rm)
	cmd.AddCommand(put, get, ls, rm)
	return cmd
}

// errNoBlobs often means that the bucket's prefix is mistyped.
var errNoBlobs = fmt.Errorf("has no blobs; give the whole Prefix of the program's blob.Bucket: %w", kv.ErrNotFound)

// openBucket returns the bucket that a word names. With errNoBlobs, the bucket is valid too.
func openBucket(ctx context.Context, db kv.KV, word string) (blob.Bucket, error) {
	prefix, err := wholePrefix("the bucket", word)
	b := blob.Bucket{Store: db, Prefix: prefix}
	if word == "" { // it may be an unset variable
		err = badUsage("BUCKET is empty: give a prefix such as files/, or '*' for a bucket without a Prefix")
	}
	if err != nil {
		return b, err
	}
	for _, err := range db.Scan(ctx, kv.Prefix(prefix+"n/"), kv.Limit(1)) {
		return b, err
	}
	return b, fmt.Errorf("bucket %q %w", prefix, errNoBlobs)
}

// checkNewBucket refuses a prefix that has other keys, because a bucket owns all keys below its prefix.
// The folders c/ and u/ have the keys of uploads.
func checkNewBucket(ctx context.Context, b blob.Bucket) error {
	for e, err := range kv.List(ctx, b.Store, b.Prefix, "/") {
		if err != nil {
			return err
		}
		if folder := e.Key[len(b.Prefix):]; folder != "c/" && folder != "n/" && folder != "u/" {
			return badUsage("%q is not a bucket: it has no blobs, but other keys, such as %s", b.Prefix, line(e.Key))
		}
	}
	return nil
}

// blobError adds the blob's name to an error.
func blobError(name string, err error) error {
	if sealed.NeedsOtherKeys(err) {
		err = errors.New("the blob is encrypted, and only a program with its key can read or replace it; blob rm deletes it")
	}
	if err != nil {
		err = fmt.Errorf("%w (name %.200q)", err, name)
	}
	return err
}

func (a *app) putBlob(ctx context.Context, db *cluster, args []string) error {
	name := args[1]
	b, err := openBucket(ctx, db, args[0])
	isNew := errors.Is(err, errNoBlobs)
	if isNew {
		err = checkNewBucket(ctx, b)
	}
	if err != nil {
		return err
	}
	if _, err := b.Open(ctx, name); sealed.NeedsOtherKeys(err) { // Put reports any other cause that matters
		return blobError(name, err)
	}
	f, err := a.openInput(ctx, args[2], "put")
	if err != nil {
		return err
	}
	info, err := b.Put(ctx, name, f)
	f.Close()
	if err != nil {
		return blobError(name, err)
	}
	if isNew {
		fmt.Fprintf(a.err, "note: this is the first blob in bucket %q\n", b.Prefix)
	}
	return a.printResult(blobJSON(info), info.Revision)
}

func (a *app) getBlob(ctx context.Context, db readable, args []string) error {
	b, err := openBucket(ctx, db, args[0])
	if err != nil {
		return err
	}
	r, err := b.Open(ctx, args[1])
	if err != nil {
		return blobError(args[1], err)
	}
	write := func(w io.Writer) error {
		if terminal(w) {
			return badUsage("a blob may be binary, and the output is a terminal: name a file, or use a pipe")
		}
		p := a.progress("get", r.Info.Size)
		defer p.done()
		_, err := io.Copy(io.MultiWriter(w, p), r)
		return err
	}
	switch file := input.File(append(args, "-")[2]); {
	case file == "-":
		err = write(a.out)
	case a.isStream(file):
		err = a.writeStream(ctx, file, write)
	default:
		if _, err := os.Readlink(file); err == nil { // like cp, keep the link and replace its target
			if file, err = filepath.EvalSymlinks(file); err != nil {
				return err
			}
		}
		err = saveFile(file, func(f *os.File) error { return write(f) })
	}
	return blobError(args[1], err)
}

func (a *app) listBlobs(ctx context.Context, db readable, args []string) error {
	b, err := openBucket(ctx, db, args[0])
	if err != nil {
		return err
	}
	for info, err := range b.List(ctx, kv.Prefix(listedPrefix(args[1:]))) {
		if err == nil {
			err = a.printResult(blobJSON(info), fmt.Sprintf("%s\t%d\t%s", line(info.Name), info.Size, info.Modified.Format(time.RFC3339)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func removeBlob(ctx context.Context, db *cluster, args []string) error {
	b, err := openBucket(ctx, db, args[0])
	if err != nil {
		return err
	}
	if _, err = b.Stat(ctx, args[1]); err == nil { // Delete accepts a missing blob
		err = b.Delete(ctx, args[1])
	}
	return blobError(args[1], err)
}

// blobJSON returns the JSON form of a blob. A name that is not text is base64-encoded, like a key.
func blobJSON(info blob.Info) any {
	name := itemJSON(kv.Item{Key: info.Name})
	return struct {
		Name       string      `json:"name,omitempty"`
		NameBase64 string      `json:"nameBase64,omitempty"`
		ID         string      `json:"id"`
		Size       int64       `json:"size"`
		Modified   time.Time   `json:"modified"`
		Revision   kv.Revision `json:"revision"`
		Growing    bool        `json:"growing,omitempty"`
	}{name.Key, name.KeyBase64, info.ID, info.Size, info.Modified, info.Revision, info.Growing}
}
