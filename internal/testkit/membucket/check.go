package membucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"testing/iotest"
	"time"

	"github.com/replkv/replkv/archive"
)

// Check returns an error unless the empty bucket b does what archive.Bucket demands. One of its
// objects has largest bytes.
func Check(ctx context.Context, b archive.Bucket, largest int) error {
	names := []string{"0-b", "a/1/x", "a/1/y", "a/2/x", "a/3", "b/c.d_e"}
	large := make([]byte, largest)
	rand.NewChaCha8([32]byte{}).Read(large)
	for i, name := range slices.Backward(names) {
		content := large[:i*largest/(len(names)-1)]
		if err := b.Put(ctx, name, bytes.NewReader(content), int64(len(content)/2)); err != nil {
			return err
		}
		if got, err := read(ctx, b, name); err != nil || !bytes.Equal(got, content) {
			return fmt.Errorf("%s has %d bytes and the error %v, want the %d that were put", name, len(got), err, len(content))
		}
	}
	for _, before := range []int{1, largest} {
		// This error must not be taken for the end of the content.
		if err := b.Put(ctx, "a/broken", io.MultiReader(bytes.NewReader(large[:before]), iotest.ErrReader(io.ErrUnexpectedEOF)), 1); err == nil {
			return fmt.Errorf("a Put has succeeded although its reader failed after %d bytes", before)
		}
	}
	for _, c := range []struct {
		prefix, after string
		want          []string
	}{{"", "", names}, {"a/", "", names[1:5]}, {"a/", "a/1/x", names[2:5]}, {"a/", "a/1/w", names[1:5]}, {"a/", "a/0/z", names[1:5]}, {"", "a/2/x", names[4:]}, {"c/", "", nil}} {
		if got, err := list(ctx, b, c.prefix, c.after); err != nil || !slices.Equal(got, c.want) {
			return fmt.Errorf("the list of %q after %q is %q with the error %v, want %q", c.prefix, c.after, got, err, c.want)
		}
	}
	for range b.List(ctx, "", "") {
		break // the iterator must cope with that
	}
	for _, name := range append(names, names[1]) {
		if err := b.Delete(ctx, name); err != nil {
			return err
		}
		if _, err := read(ctx, b, name); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("reading the deleted %s returns %v, want fs.ErrNotExist", name, err)
		}
	}
	if got, err := list(ctx, b, "", ""); err != nil || len(got) > 0 {
		return fmt.Errorf("the emptied bucket has %s and the error %v", strings.Join(got, ", "), err)
	}
	return nil
}

func read(ctx context.Context, b archive.Bucket, name string) ([]byte, error) {
	r, err := b.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func list(ctx context.Context, b archive.Bucket, prefix, after string) (names []string, err error) {
	for o, err := range b.List(ctx, prefix, after) {
		if err != nil {
			return nil, err
		}
		if time.Since(o.Modified).Abs() > time.Hour {
			return nil, fmt.Errorf("%s was modified at %v", o.Name, o.Modified)
		}
		names = append(names, o.Name)
	}
	return names, nil
}
