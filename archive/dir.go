package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// Dir returns a Bucket that keeps each object in a file below a directory. Put creates the
// directory. A cluster needs a directory that all members share, such as an NFS mount.
func Dir(name string) Bucket {
	return &interruptible{inner: dir(filepath.Clean(name)), calls: make(chan struct{}, maxCalls)}
}

// dir is a Bucket whose calls may hang with the file system.
type dir string

const (
	// partialDir contains the files that are being written.
	partialDir = ".partial"
	// abandonedAfter is how long a file may stay there unchanged before it counts as the remains of
	// a crash.
	abandonedAfter = time.Hour
)

func (d dir) file(name string) (string, error) {
	local, err := filepath.Localize(name)
	if err != nil {
		return "", fmt.Errorf("object name %q: %w", name, err)
	}
	return filepath.Join(string(d), local), nil
}

func (d dir) Put(ctx context.Context, name string, r io.Reader, _ int64) (err error) {
	file, err := d.file(name)
	if err != nil {
		return err
	}
	partial := filepath.Join(string(d), partialDir)
	if err := makeDir(partial); err != nil {
		return err
	}
	removeAbandoned(partial)
	f, err := os.CreateTemp(partial, "")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	if _, err = io.Copy(f, r); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close(), context.Cause(ctx)); err != nil {
		return err
	}
	if err := makeDir(filepath.Dir(file)); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), file); err != nil {
		return err
	}
	return syncDir(filepath.Dir(file))
}

// removeAbandoned ignores errors, because the next Put tries again.
func removeAbandoned(partial string) {
	files, _ := os.ReadDir(partial)
	for _, f := range files {
		if info, err := f.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.Remove(filepath.Join(partial, f.Name()))
		}
	}
}

// makeDir is like os.MkdirAll, but durable.
func makeDir(name string) error {
	_, err := os.Stat(name)
	parent := filepath.Dir(name)
	if !errors.Is(err, fs.ErrNotExist) || parent == name {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(parent)
}

func syncDir(name string) error {
	if runtime.GOOS == "windows" { // which cannot do it
		return nil
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d dir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	file, err := d.file(name)
	if err != nil {
		return nil, err
	}
	return os.Open(file)
}

func (d dir) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		if _, err := os.Stat(string(d)); err != nil {
			yield(Object{}, err)
			return
		}
		d.walk(ctx, prefix, after, yield)
	}
}

// walk lists the objects below prefix. It returns false if the listing has ended.
func (d dir) walk(ctx context.Context, prefix, after string, yield func(Object, error) bool) bool {
	fail := func(err error) bool {
		yield(Object{}, err)
		return false
	}
	entries, err := os.ReadDir(filepath.Join(string(d), filepath.FromSlash(prefix)))
	if errors.Is(err, fs.ErrNotExist) {
		return true
	}
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return fail(err)
	}
	for _, e := range entries {
		name := prefix + e.Name()
		stat, isDir := e.Info, e.IsDir()
		if e.Type()&fs.ModeSymlink != 0 { // Put and Get follow links
			target, err := os.Stat(filepath.Join(string(d), filepath.FromSlash(name)))
			if err != nil {
				return fail(fmt.Errorf("follow the link %s: %v", name, err)) // must not match fs.ErrNotExist
			}
			stat, isDir = func() (fs.FileInfo, error) { return target, nil }, target.IsDir()
		}
		if isDir {
			name += "/"
		}
		switch {
		case name == partialDir+"/", name == "lost+found/", name <= after && !(isDir && strings.HasPrefix(after, name)):
		case isDir:
			if !d.walk(ctx, name, after, yield) {
				return false
			}
		default:
			info, err := stat()
			if errors.Is(err, fs.ErrNotExist) { // deleted in the meantime
				continue
			}
			if err != nil {
				return fail(err)
			}
			if !yield(Object{Name: name, Size: info.Size(), Modified: info.ModTime()}, nil) {
				return false
			}
		}
	}
	return true
}

func (d dir) Delete(_ context.Context, name string) error {
	file, err := d.file(name)
	if err != nil {
		return err
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for name = path.Dir(name); name != "."; name = path.Dir(name) {
		parent := filepath.Join(string(d), filepath.FromSlash(name))
		if info, err := os.Lstat(parent); err != nil || !info.IsDir() || os.Remove(parent) != nil { // a link, or not empty
			break
		}
	}
	return nil
}
