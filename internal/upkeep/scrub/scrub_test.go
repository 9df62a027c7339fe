package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

const day = 24 * time.Hour

// TestSchedule runs a scrubber for 60 hours of virtual time. Its scrubs return results, and then nil.
func TestSchedule(t *testing.T) {
	busy := errors.New("too many open files")
	for _, c := range []struct {
		name          string
		interval, age time.Duration // age 0: never passed
		suspect       bool
		results       []error
		want          []time.Duration
		damaged       bool
	}{
		{name: "new", interval: day, want: []time.Duration{settling, settling + day, settling + 2*day}},
		{name: "restarted", interval: day, age: 4 * time.Hour, want: []time.Duration{20 * time.Hour, 44 * time.Hour}},
		{name: "clock set back", interval: day, age: -100 * day, want: []time.Duration{day, 2 * day}},
		{name: "off", interval: -1},
		{name: "suspect", interval: -1, suspect: true, want: []time.Duration{0}},
		{name: "unfinished", interval: -1, suspect: true, results: []error{busy, kv.ErrCorrupt}, want: []time.Duration{0, retryPause}, damaged: true},
		{name: "damage gone", interval: 2 * day, results: []error{kv.ErrCorrupt}, want: []time.Duration{settling, settling + 2*day}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, recorded, found := time.Now(), c.suspect, 0
				var got []time.Duration
				cfg := Config{Interval: c.interval, Suspect: c.suspect, Logger: slog.New(slog.DiscardHandler),
					Compare: func(context.Context) error { return nil }, Found: func() { found++ },
					Ended: func(err error) {
						if want := len(got) <= len(c.results) && c.results[len(got)-1] == busy; (err != nil) != want {
							t.Errorf("scrub %d ended with %v", len(got), err)
						}
					},
					RecordPassed:  func(time.Time) error { recorded = false; return nil },
					RecordSuspect: func() error { recorded = true; return nil },
					Verify: func(func(done, total int64) error) error {
						if got = append(got, time.Since(began)); len(got) <= len(c.results) {
							return c.results[len(got)-1]
						}
						return nil
					}}
				if c.age != 0 {
					cfg.Passed = began.Add(-c.age)
				}
				s := New(cfg)
				if s.Status().Suspect != c.suspect {
					t.Errorf("before the first scrub: %+v", s.Status())
				}
				ctx, cancel := context.WithTimeout(t.Context(), 60*time.Hour)
				defer cancel()
				s.Run(ctx)
				if !slices.Equal(got, c.want) {
					t.Errorf("scrubs at %v, want %v", got, c.want)
				}
				if s.Status().Suspect || (found > 0) != slices.Contains(c.results, kv.ErrCorrupt) || recorded != c.damaged {
					t.Errorf("status %+v, %d findings, recorded %v, want %v", s.Status(), found, recorded, c.damaged)
				}
			})
		})
	}
}

// TestProgress checks that a scrub is paced, shows its progress, and has not passed if it is interrupted.
func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Interval: -1, Suspect: true, Logger: slog.New(slog.DiscardHandler),
			Pace: func(_ context.Context, n int) error { <-time.After(time.Duration(n) * time.Second); return nil },
			Verify: func(progress func(done, total int64) error) error {
				for done := int64(0); done <= 100; done += 10 {
					if err := progress(done, 100); err != nil {
						return err
					}
				}
				return nil
			}})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { s.Run(ctx) })
		<-time.After(25 * time.Second)
		if got := s.Status(); !got.Running || got.DoneBytes != 30 || got.TotalBytes != 100 {
			t.Errorf("after 25 s at one byte per second: %+v", got)
		}
		cancel()
		wg.Wait()
		if got := s.Status(); got.Running || !got.Suspect || !got.Passed.IsZero() {
			t.Errorf("after an interrupted scrub: %+v", got)
		}
	})
}
