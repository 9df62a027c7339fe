package inventory

import (
	"context"
	"sync"
)

// tasksAtOnce lets short tasks pass a long one, and leaves processors to the store.
const tasksAtOnce = 2

// tasks runs functions in the background, in order. The first error cancels the others.
type tasks struct {
	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu      sync.Mutex
	pending []func(context.Context) error
	active  int
	err     error
}

func newTasks(ctx context.Context) *tasks {
	ctx, cancel := context.WithCancel(ctx)
	return &tasks{ctx: ctx, cancel: cancel}
}

// add never waits for a task.
func (t *tasks) add(task func(context.Context) error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending = append(t.pending, task)
	if t.active < tasksAtOnce {
		t.active++
		t.workers.Go(func() {
			for task := t.next(); task != nil; task = t.next() {
				t.fail(task(t.ctx))
			}
		})
	}
}

// next returns the next task, or nil if the worker must end.
func (t *tasks) next() func(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pending) == 0 || t.err != nil {
		t.active--
		return nil
	}
	task := t.pending[0]
	t.pending = t.pending[1:]
	return task
}

func (t *tasks) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil && t.err == nil {
		t.err = err
		t.cancel()
	}
}

// wait returns the first error when all tasks have ended. err is the caller's own error, or nil.
func (t *tasks) wait(err error) error {
	defer t.cancel()
	t.fail(err)
	t.workers.Wait()
	return t.err
}
