package reads

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/replkv/replkv/bench/binaries"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/reader"
)

// systems lists the commands that implement reader.Store.
var systems = []string{"replkv", "pebble", "etcd"}

// process is a store, which runs in a child process.
type process struct {
	name, system string
	binary, dir  string

	cmd *exec.Cmd // nil unless it runs
	in  io.WriteCloser
	out *json.Decoder
}

// build builds a binary for each store in temp.
func (o *options) build(ctx context.Context, temp string) (all []*process, err error) {
	for _, word := range o.systems {
		name, library, other := strings.Cut(word, "=")
		p := &process{name: name, system: name, dir: filepath.Join(cmp.Or(o.dir, temp), name)}
		if other {
			p.system = "replkv"
		}
		if !slices.Contains(systems, p.system) || !filepath.IsLocal(name) || slices.ContainsFunc(all, func(q *process) bool { return q.name == name }) {
			return nil, fmt.Errorf("%q is listed twice, or is neither NAME=PATH nor one of %v", word, systems)
		}
		bin, err := os.MkdirTemp(temp, "bin-")
		if err == nil {
			err = binaries.Build(ctx, bin, []string{p.system}, library)
		}
		if err != nil {
			return nil, err
		}
		p.binary, all = filepath.Join(bin, p.system), append(all, p)
	}
	return all, nil
}

func (p *process) dataDir() string { return filepath.Join(p.dir, "data") }

func (p *process) start(ctx context.Context, d reader.Data, cache int64) (err error) {
	cmd := exec.CommandContext(ctx, p.binary, reader.Argument)
	cmd.Stderr = os.Stderr
	if p.in, err = cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd, p.out = cmd, json.NewDecoder(out)
	return json.NewEncoder(p.in).Encode(reader.Config{Dir: p.dataDir(), CacheBytes: cache, Data: d})
}

func (p *process) ask(r reader.Request) (c load.Cost, err error) {
	if err = json.NewEncoder(p.in).Encode(r); err == nil {
		err = p.out.Decode(&c)
	}
	if err != nil {
		return c, fmt.Errorf("%s: %s: %w", p.name, r.Op, err)
	}
	return c, nil
}

// stop closes the store, if it is open.
func (p *process) stop() error {
	cmd := p.cmd
	if cmd == nil {
		return nil
	}
	p.cmd = nil
	if err := errors.Join(p.in.Close(), cmd.Wait()); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return nil
}

// eachFile calls fn with each of the store's files.
func (p *process) eachFile(fn func(*os.File) error) error {
	return filepath.WalkDir(p.dataDir(), func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(name); err == nil {
				err = errors.Join(fn(f), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a running store may remove files
			return nil
		}
		return err
	})
}

func cacheFile(f *os.File) error {
	_, err := io.Copy(io.Discard, f)
	return err
}

func uncacheFile(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
