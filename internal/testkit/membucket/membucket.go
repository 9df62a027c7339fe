// Package membucket has an archive.Bucket in memory whose calls can fail, hang and be repeated, and
// the checks that every Bucket must pass.
package membucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing/iotest"
	"time"

	"github.com/replkv/replkv/archive"
)

// Fault is what goes wrong with a call.
type Fault int

// These are the faults.
const (
	None       Fault = iota
	Fail             // the call fails without effect
	Hang             // the call lasts until its context is done
	LoseAnswer       // the call takes effect, but fails; a Get or a List fails halfway
	Repeat           // a Put or a Delete succeeds, and takes effect once more after Late
	Delay            // a Put or a Delete fails, but takes effect after Late
	Garble           // a Put succeeds, but stores other bytes
	Vanish           // a Put succeeds, but stores nothing
	Shuffle          // a List has another order than that of the names
	Stale            // a List leaves out what was stored less than Late ago
)

// Late is how long a request may take to arrive.
const Late = 3 * time.Second

// ErrFault is the error of calls that fail.
var ErrFault = errors.New("the bucket has failed")

// Bucket is an archive.Bucket. Its zero value is empty and has no faults.
type Bucket struct {
	mu      sync.Mutex // protects the fields below
	objects map[string]object
	sorted  []string // their names, so that a listing costs what it returns; nil if it is outdated
	fault   func(verb, name string) Fault
	puts    int
	changed []string
}

type object struct {
	content  []byte
	modified time.Time
}

// SetFaults makes fn decide about each call. verb is "put", "get", "list" or "delete". fn may be
// nil.
func (b *Bucket) SetFaults(fn func(verb, name string) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault = fn
}

// begin returns an error if the call ends without effect.
func (b *Bucket) begin(ctx context.Context, verb, name string) (f Fault, err error) {
	b.mu.Lock()
	if b.fault != nil {
		f = b.fault(verb, name)
	}
	b.mu.Unlock()
	switch f {
	case Hang:
		<-ctx.Done()
	case Fail:
		return f, ErrFault
	}
	return f, ctx.Err()
}

// change performs a Put or a Delete.
func change(f Fault, effect func()) error {
	if f != Delay {
		effect()
	}
	if f == Delay || f == Repeat {
		time.AfterFunc(Late, effect)
	}
	if f == Delay || f == LoseAnswer {
		return ErrFault
	}
	return nil
}

// Put implements archive.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, r io.Reader, _ int64) error {
	f, err := b.begin(ctx, "put", name)
	if err != nil {
		return err
	}
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if f == Vanish {
		return nil
	}
	if f == Garble {
		content[len(content)/2] ^= 1
	}
	return change(f, func() {
		if old := b.Read(name); old != nil && !bytes.Equal(old, content) {
			b.mu.Lock()
			b.changed = append(b.changed, name)
			b.mu.Unlock()
		}
		b.Write(name, content)
	})
}

// Get implements archive.Bucket.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := b.begin(ctx, "get", name)
	content := b.Read(name)
	switch {
	case err != nil:
		return nil, err
	case content == nil:
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	case f == LoseAnswer:
		return io.NopCloser(io.MultiReader(bytes.NewReader(content[:len(content)/2]), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
	}
	return io.NopCloser(bytes.NewReader(content)), nil
}

// List implements archive.Bucket.
func (b *Bucket) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		f, err := b.begin(ctx, "list", prefix)
		b.mu.Lock()
		var list []archive.Object
		names := b.namesLocked()
		first, _ := slices.BinarySearch(names, max(prefix, after+"\x00"))
		for _, name := range names[first:] {
			if err != nil || !strings.HasPrefix(name, prefix) {
				break
			}
			if o := b.objects[name]; f != Stale || time.Since(o.modified) >= Late {
				list = append(list, archive.Object{Name: name, Size: int64(len(o.content)), Modified: o.modified})
			}
		}
		b.mu.Unlock()
		if f == Shuffle {
			slices.SortFunc(list, func(a, b archive.Object) int {
				return cmp.Compare(crc32.ChecksumIEEE([]byte(a.Name)), crc32.ChecksumIEEE([]byte(b.Name)))
			})
		}
		if f == LoseAnswer {
			list, err = list[:len(list)/2], ErrFault
		}
		for _, o := range list {
			if !yield(o, nil) {
				return
			}
		}
		if err != nil {
			yield(archive.Object{}, err)
		}
	}
}

// Delete implements archive.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	f, err := b.begin(ctx, "delete", name)
	if err != nil {
		return err
	}
	return change(f, func() { b.Write(name, nil) })
}

// Read returns a copy of an object, or nil.
func (b *Bucket) Read(name string) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Clone(b.objects[name].content)
}

func (b *Bucket) namesLocked() []string {
	if b.sorted == nil {
		b.sorted = slices.Sorted(maps.Keys(b.objects))
	}
	return b.sorted
}

// maxToShift keeps many writes in a row cheap.
const maxToShift = 10_000

// Write stores an object, or deletes it if content is nil.
func (b *Bucket) Write(name string, content []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch i, found := slices.BinarySearch(b.sorted, name); {
	case b.sorted == nil || found == (content != nil):
	case len(b.sorted) > maxToShift:
		b.sorted = nil
	case found:
		b.sorted = slices.Delete(b.sorted, i, i+1)
	default:
		b.sorted = slices.Insert(b.sorted, i, name)
	}
	if content == nil {
		delete(b.objects, name)
		return
	}
	if b.objects == nil {
		b.objects = map[string]object{}
	}
	b.objects[name] = object{content, time.Now()}
	b.puts++
}

// Names returns the sorted names that end with suffix.
func (b *Bucket) Names(suffix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.namesLocked()), func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

// Puts returns how often an object has been stored.
func (b *Bucket) Puts() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.puts
}

// Changed returns the names of the objects that a Put has given other content.
func (b *Bucket) Changed() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.changed)
}

// Clone returns a copy without faults.
func (b *Bucket) Clone() *Bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Bucket{objects: maps.Clone(b.objects), sorted: slices.Clone(b.sorted)}
}
