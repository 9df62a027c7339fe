package reads

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/reader"
)

// A store is at rest once it has used less than this in each of restSeconds. One that gets no CPU
// time still writes.
const (
	restCPU     = 30 * time.Millisecond
	restWritten = 64 << 10
	restSeconds = 5
)

// These files in a store's directory say which steps an earlier run has completed, and with which
// data.
const (
	loadedMark = "loaded"
	restedMark = "rested"
)

// filling is a store whose background work has yet to end.
type filling struct {
	*process
	began load.Cost
	until time.Time
}

// fill fills the stores, unless an earlier run has, and prints what that has cost. They rest at the
// same time.
func (o *options) fill(ctx context.Context, all []*process) error {
	var started []filling
	for _, p := range all {
		rested, err := o.marked(p, restedMark)
		if err != nil {
			return err
		}
		if rested {
			continue
		}
		f, err := o.load(ctx, p)
		if err != nil {
			return err
		}
		started = append(started, f)
	}
	for _, f := range started {
		if err := o.finish(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) load(ctx context.Context, p *process) (f filling, err error) {
	f.process = p
	loaded, err := o.marked(p, loadedMark)
	if err == nil {
		err = os.MkdirAll(p.dir, 0o700)
	}
	if err == nil {
		err = p.start(ctx, o.data, o.loading)
	}
	if err == nil {
		f.began, err = p.ask(reader.Request{Op: reader.Total})
	}
	if err == nil && !loaded {
		if _, err = p.ask(reader.Request{Op: reader.Load}); err == nil {
			err = o.mark(p, loadedMark)
		}
	}
	if err != nil {
		return f, err
	}
	if p.system == "replkv" {
		f.until = time.Now().Add(o.rest)
	}
	_, err = p.ask(reader.Request{Op: reader.Compact})
	return f, err
}

// finish waits until a store is at rest, and stops it.
func (o *options) finish(ctx context.Context, f filling) error {
	last := f.began
	for quiet := 0; quiet < restSeconds; {
		select {
		case <-time.After(max(time.Second, time.Until(f.until))):
		case <-ctx.Done():
			return ctx.Err()
		}
		total, err := f.ask(reader.Request{Op: reader.Total})
		if err != nil {
			return err
		}
		if quiet++; total.Since(last).CPU > restCPU || total.Since(last).Written > restWritten {
			quiet = 0
		}
		last = total
	}
	if err := f.stop(); err != nil {
		return err
	}
	var size int64
	err := f.eachFile(func(file *os.File) error {
		info, err := file.Stat()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	if err != nil {
		return err
	}
	c, n := last.Since(f.began), float64(o.data.Keys)
	fmt.Printf("%-8s writing a key, with background work: %5.1f us of CPU, %5.0f bytes written, %4.0f bytes on disk\n",
		f.name, c.CPU.Seconds()*1e6/n, float64(c.Written)/n, float64(size)/n)
	return o.mark(f.process, restedMark)
}

func (o *options) mark(p *process, name string) error {
	return os.WriteFile(filepath.Join(p.dir, name), fmt.Appendf(nil, "%+v", o.data), 0o600)
}

func (o *options) marked(p *process, name string) (bool, error) {
	has, err := os.ReadFile(filepath.Join(p.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil && string(has) != fmt.Sprintf("%+v", o.data) {
		err = fmt.Errorf("%s was filled with other flags: %s", p.dir, has)
	}
	return err == nil, err
}
