package watch

import (
	"context"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// afterRead calls a function after each read of the history.
type afterRead struct {
	Source
	fn func()
}

func (s afterRead) Changes(q store.ChangesQuery) (store.ChangesPage, error) {
	defer s.fn()
	return s.Source.Changes(q)
}

// A report must not be older than its request, even if that arrives while the watcher reads the
// history.
func TestProgressCoversItsRequest(t *testing.T) {
	w := newWorld(t, Limits{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var one *Watcher
	var want, got kv.Revision
	hub := NewHub(afterRead{w.s, func() {
		if want == 0 {
			want = w.fill("other", 10)
			one.RequestProgress()
		}
	}}, Limits{})
	stopped := make(chan struct{})
	go func() { defer close(stopped); hub.Run(ctx) }()
	l := hub.NewLoop()
	one, err := l.Add(prefix("k", 1), func(c kv.Change, err error) error {
		got = c.Revision
		cancel()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	l.Run(ctx, w.ctx) // ends with the first report
	if <-stopped; got != want {
		t.Errorf("the report has revision %d, want %d", got, want)
	}
}
