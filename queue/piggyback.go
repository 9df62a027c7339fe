package queue

import (
	"context"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file removes finished jobs in the transaction that claims the next ones, which saves a write and a
// sync for each.
//
// Invariant: removals are accepted only while the worker has candidates, and so claims as soon as a
// slot is free. The removal itself frees one. So it waits at most for a claim that is under way, and
// never for a read or for another job.

// piggyback is the removal of a finished job, as a step of the next claim.
type piggyback struct {
	attempt attemptID
	txn     kv.Txn
	// result gets nil if the claim may not have run the step. The job's goroutine then runs it itself.
	result chan *kv.TxnResult
}

// finish runs the transaction that removes a job, if possible as a step of a claim. txn must be safe to
// repeat. The result may lack its revision.
func (w *worker[T]) finish(ctx context.Context, p position, txn kv.Txn) (kv.TxnResult, error) {
	if step := w.offer(p, txn); step != nil {
		select {
		case res := <-step.result:
			if res != nil {
				return *res, nil
			}
		case <-w.intake.Done(): // a claim that hangs must not use up the time that is left
			w.withdraw(step)
		}
	}
	return w.keys.Txn(ctx, txn)
}

// offer hands a job's removal and its slot to the next claim. It returns nil if that is not possible.
func (c *crew[T]) offer(p position, txn kv.Txn) *piggyback {
	if p.Alone || isUnique(p.id) { // one transaction could not both delete a turn and give it to a twin
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.piggybacks) >= c.accepted || c.running[p.attempt()] == nil {
		return nil
	}
	step := &piggyback{
		attempt: p.attempt(),
		txn:     txn,
		result:  make(chan *kv.TxnResult, 1),
	}
	c.piggybacks = append(c.piggybacks, step)
	wait.Wake(c.freed)
	return step
}

func (c *crew[T]) withdraw(step *piggyback) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.piggybacks = slices.DeleteFunc(c.piggybacks, func(other *piggyback) bool { return other == step })
}

func (c *crew[T]) hasPiggybacks() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.piggybacks) > 0
}

// acceptPiggybacks returns the removals that wait, and accepts up to n for the claim after that. The
// caller must pass them to answer.
func (c *crew[T]) acceptPiggybacks(n int) []*piggyback {
	c.mu.Lock()
	defer c.mu.Unlock()
	steps := c.piggybacks
	c.piggybacks = nil
	c.accepted = n
	return steps
}

// refusePiggybacks lets finished jobs remove themselves, until the next claim.
func (c *crew[T]) refusePiggybacks() { c.answer(c.acceptPiggybacks(0), nil) }

// answer delivers the results of steps, and frees the slots of their jobs. results is nil if the claim has failed.
func (c *crew[T]) answer(steps []*piggyback, results []kv.OpResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, step := range steps {
		if results == nil {
			step.result <- nil
			continue
		}
		delete(c.running, step.attempt)
		step.result <- results[i].Txn
	}
}
