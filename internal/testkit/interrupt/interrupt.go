// Package interrupt tests jobs that delete or replace data in steps. It interrupts a job at each
// step, runs the job again in the same process, restarts, and compares all data with a model. The
// tests that use it are named TestRunsAgain.
package interrupt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// Job is a job that is ready to run, with its data. Its functions report other failures to the
// test.
type Job struct {
	// Run runs the job, whose steps must call Steps.Take or check a Steps.Context.
	Run func() error
	// Between, if set, is called after each interrupted run. It may check or change the data.
	Between func()
	// Restart closes and opens whatever holds the data, because a cache can hide a loss.
	Restart func()
	// Data reads all data, and Model returns what that must be once the job has finished.
	Data, Model func() map[string]string
}

// Sweep tries each step of a job in turn, in virtual time. For each attempt, prepare creates the
// data anew, and connects the job to steps. Unless the run is exhaustive, Sweep tries only one step
// out of every.
//
// Every other attempt also interrupts the second run, at the same step. An exhaustive run tries
// each step both ways.
func Sweep(t *testing.T, every int, prepare func(t *testing.T, steps *Steps) Job) {
	t.Helper()
	for n, stride := 0, sweep.Size(every, 1); ; n++ {
		for _, times := range sweep.Size([]int{1 + n%2}, []int{1, 2}) {
			reached := false
			synctest.Test(t, func(t *testing.T) {
				steps := &Steps{}
				defer func() {
					if t.Failed() {
						t.Logf("the job was to be interrupted at step %d of %d runs; last interrupted: %s", n*stride, times, steps.last())
					}
				}()
				reached = attempt(t, prepare(t, steps), steps, n*stride, times)
			})
			if !reached && n == 0 && !t.Failed() {
				t.Fatal("the job has no steps")
			}
			if !reached || t.Failed() {
				t.Logf("tried %d steps", n)
				return
			}
		}
	}
}

// attempt interrupts some runs of a job at one step, and reports whether the job has that step.
func attempt(t *testing.T, job Job, steps *Steps, step, times int) (reached bool) {
	for range times {
		synctest.Wait()
		steps.arm(step)
		err := job.Run()
		interrupted := steps.disarm()
		if err == nil {
			compare(t, job, "after a run that returned nil")
		}
		if !interrupted {
			if err != nil {
				t.Errorf("a run that was not interrupted failed: %v", err)
			}
			break
		}
		if reached = true; job.Between != nil {
			job.Between()
		}
	}
	if err := job.Run(); err != nil {
		t.Errorf("the last run failed: %v", err)
	}
	compare(t, job, "after the last run")
	job.Restart()
	compare(t, job, "after the restart")
	return reached
}

func compare(t *testing.T, job Job, when string) {
	got, want := job.Data(), job.Model()
	all := maps.Clone(want)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, got)
	describe := func(data map[string]string, key string) string {
		if value, ok := data[key]; ok {
			return fmt.Sprintf("%.200q", value)
		}
		return "absent"
	}
	var wrong []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		value, there := got[key]
		if wanted, ok := want[key]; ok != there || value != wanted {
			wrong = append(wrong, fmt.Sprintf("%q is %s, want %s", key, describe(got, key), describe(want, key)))
		}
	}
	if len(wrong) > 0 {
		t.Errorf("%s, %d entries differ from the model: %s", when, len(wrong), wrong[0])
	}
}

// ErrStep is the error of the step that fails.
var ErrStep = errors.New("the test has interrupted this step")

// Steps counts the steps of a run, and interrupts one of them. Any goroutine may use it.
type Steps struct {
	mu          sync.Mutex
	armed, hit  bool
	left        int
	interrupted string
}

func (s *Steps) arm(step int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = true
	s.hit = false
	s.left = step
}

func (s *Steps) disarm() (hit bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = false
	return s.hit
}

func (s *Steps) last() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.interrupted
}

// Take counts a step, and returns ErrStep if that step must fail. name appears in the report of a
// failed test.
func (s *Steps) Take(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.left--; !s.armed || s.left >= 0 {
		return nil
	}
	s.armed = false
	s.hit = true
	s.interrupted = name
	return ErrStep
}

// Context returns a context for one run. Each check of it is a step: a call of Done, Err or
// context.Cause. The step that is interrupted cancels the context.
func (s *Steps) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancel(parent)
	return counting{ctx, cancel, s}
}

type counting struct {
	context.Context
	cancel context.CancelFunc
	steps  *Steps
}

func (c counting) step() {
	if c.steps.Take("a check of the context") != nil {
		c.cancel()
	}
}

func (c counting) Done() <-chan struct{} {
	c.step()
	return c.Context.Done()
}

func (c counting) Err() error {
	c.step()
	return c.Context.Err()
}
