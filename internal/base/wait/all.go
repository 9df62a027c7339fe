package wait

import (
	"iter"
	"sync"
)

// All calls ask for all items at once, and returns the results in the same order.
func All[T, R any](items []T, ask func(T) R) []R {
	results := make([]R, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { results[i] = ask(item) })
	}
	wg.Wait()
	return results
}

// Each is like All, but yields each item with its result as soon as that arrives. If the loop ends
// early, the remaining calls go on in the background.
func Each[T, R any](items []T, ask func(T) R) iter.Seq2[T, R] {
	return func(yield func(T, R) bool) {
		results, done := make([]R, len(items)), make(chan int, len(items))
		for i, item := range items {
			go func() {
				results[i] = ask(item)
				done <- i
			}()
		}
		for range items {
			if i := <-done; !yield(items[i], results[i]) {
				return
			}
		}
	}
}
