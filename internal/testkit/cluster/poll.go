package cluster

import (
	"fmt"
	"time"
)

// The pauses between two checks of a condition grow with the wait, and are a sixteenth of it within
// these bounds.
const (
	minPause = 5 * time.Millisecond
	maxPause = 250 * time.Millisecond
)

// Poll waits until ok returns true. For the members of a Cluster, Await notices changes sooner.
func Poll(timeout time.Duration, ok func() bool) error { return await(timeout, nil, ok) }

// Await waits until ok returns true. It checks within 5 ms after a member has applied an entry or
// seen an election, and otherwise like Poll.
func (c *Cluster) Await(timeout time.Duration, ok func() bool) error {
	return await(timeout, c.changed, ok)
}

func await(timeout time.Duration, changed <-chan struct{}, ok func() bool) error {
	for began := time.Now(); !ok(); {
		waited := time.Since(began)
		if waited > timeout {
			return fmt.Errorf("timed out after %v", timeout)
		}
		pause(minPause) // ok may itself cause changes, and virtual time must pass all the same
		if rest := min(waited/16, maxPause) - minPause; rest > 0 {
			select {
			case <-changed:
			case <-time.After(rest):
			}
		}
	}
	return nil
}

func pause(d time.Duration) { <-time.After(d) }
