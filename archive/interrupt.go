package archive

import (
	"context"
	"io"
	"iter"
)

// maxCalls limits the threads that a dead file system can hold.
const maxCalls = 32

// interruptible makes the calls of a dir return when their context is done. They go on in the
// background.
type interruptible struct {
	inner dir
	calls chan struct{}
}

func (b *interruptible) String() string { return string(b.inner) }

// start runs fn in the background, unless ctx is done before a slot is free.
func (b *interruptible) start(ctx context.Context, fn func()) {
	select {
	case b.calls <- struct{}{}:
		go func() {
			defer func() { <-b.calls }()
			fn()
		}()
	case <-ctx.Done():
	}
}

func (b *interruptible) do(ctx context.Context, fn func() error) error {
	done := make(chan error, 1)
	b.start(ctx, func() { done <- fn() })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (b *interruptible) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return b.do(ctx, func() error { return b.inner.Put(ctx, name, r, size) })
}

func (b *interruptible) Delete(ctx context.Context, name string) error {
	return b.do(ctx, func() error { return b.inner.Delete(ctx, name) })
}

func (b *interruptible) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	b.start(ctx, func() {
		defer stop()
		f, err := b.inner.Get(ctx, name)
		if err == nil {
			defer f.Close()
			_, err = io.CopyBuffer(w, struct{ io.Reader }{f}, make([]byte, 128<<10))
		}
		w.CloseWithError(err)
	})
	return r, nil
}

func (b *interruptible) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		type result struct {
			Object
			err error
		}
		results := make(chan result, 256)
		b.start(ctx, func() {
			for o, err := range b.inner.List(ctx, prefix, after) {
				select {
				case results <- result{o, err}:
				case <-ctx.Done():
					return
				}
			}
			close(results)
		})
		for {
			select {
			case r, more := <-results:
				if !more || !yield(r.Object, r.err) {
					return
				}
			case <-ctx.Done():
				yield(Object{}, context.Cause(ctx))
				return
			}
		}
	}
}
