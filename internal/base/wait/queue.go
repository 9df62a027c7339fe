package wait

import "context"

// A Queue holds functions that are to be called one at a time, in order.
type Queue chan func()

// Add adds a function, unless the queue is full. It never blocks.
func (q Queue) Add(fn func()) (added bool) {
	select {
	case q <- fn:
		return true
	default:
		return false
	}
}

// Run calls the functions until ctx is done and the queue is empty.
func (q Queue) Run(ctx context.Context) {
	for ctx.Err() == nil || len(q) > 0 {
		select {
		case fn := <-q:
			fn()
		case <-ctx.Done():
		}
	}
}
