package queue_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// fillGroup adds the jobs group0, group1 and so on to a group in one Update, and returns their IDs.
func fillGroup(t *testing.T, q jobs, group string, n int) []string {
	t.Helper()
	ids := make([]string, n)
	_, err := q.Store.Update(t.Context(), func(tx *kv.Tx) (err error) {
		for i := 0; i < n && err == nil; i++ {
			ids[i], err = q.EnqueueIn(tx, fmt.Sprint(group, i), queue.Group(group))
		}
		return err
	})
	must(t, err)
	return ids
}

func wantAge(t *testing.T, age func(context.Context) (time.Duration, error), want time.Duration) {
	t.Helper()
	if got, err := age(t.Context()); got.Truncate(time.Second) != want || err != nil {
		t.Errorf("the age is %v, %v; want %v", got, err, want)
	}
}

func TestGroupsTakeTurns(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.Store = kv.SubStore(q.Store, "tenant/")
		d := newDiary()
		fillGroup(t, q, "a", 3)
		time.Sleep(time.Millisecond)
		fillGroup(t, q, "b", 2)
		time.Sleep(time.Millisecond)
		enqueue(t, q, "plain")
		wantCounts(t, q, queue.Counts{Ready: 3, Delayed: 3})
		stop := work(t, q, 1, func(ctx context.Context, j *job) error {
			time.Sleep(time.Millisecond)
			return d.note(ctx, j)
		})
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "a0#1@0 b0#1@0 plain#1@0 a1#1@0 b1#1@0 a2#1@0")
		wantNoKeys(t, q)
	})
}

func TestGroupWaitsForBackoffButNotForDeadLetter(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.MaxAttempts = 2
		q.Backoff = func(int) time.Duration { return 5 * time.Second }
		q.OnFailure = func(queue.Failure) {}
		d := newDiary()
		fillGroup(t, q, "a", 2)
		work(t, q, 4, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			if j.Value == "a0" {
				return errors.New("fails")
			}
			return nil
		})
		wantCounts(t, q, queue.Counts{Dead: 1})
		d.want(t, "a0#1@0 a0#2@5 a1#1@5")
	})
}

func TestGroupBadInput(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx := t.Context()
		add := func(opts ...queue.Option) error {
			_, err := q.Enqueue(ctx, "", opts...)
			return err
		}
		negative := q
		negative.Timeout = -1
		for name, err := range map[string]error{
			"an empty key":        add(queue.Group("")),
			"Delay":               add(queue.Group("a"), queue.Delay(time.Second)),
			"Unique":              add(queue.Unique("a"), queue.Group("a")),
			"PauseGroup":          q.PauseGroup(ctx, ""),
			"ResumeGroup":         q.ResumeGroup(ctx, ""),
			"a negative Timeout":  negative.Pause(ctx),
			"Reschedule in line":  q.Reschedule(ctx, fillGroup(t, q, "a", 2)[1], 0),
			"Resume of no Prefix": jobs{Store: q.Store}.Resume(ctx),
		} {
			if !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("%s: %v, want ErrInvalidArgument", name, err)
			}
		}
		wantCounts(t, q, queue.Counts{Ready: 1, Delayed: 1})
	})
}

func TestGroupWithDedup(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		first := enqueue(t, q, "", queue.Group("a"), queue.Dedup("once", time.Hour))
		if again := enqueue(t, q, "", queue.Group("a"), queue.Dedup("once", time.Hour)); again != first {
			t.Errorf("the IDs are %s and %s, want the same", first, again)
		}
		wantCounts(t, q, queue.Counts{Ready: 1})
	})
}

func TestPurgeOfGroups(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		purge := func(s queue.State, want int64) {
			t.Helper()
			if n, err := q.Purge(t.Context(), s); n != want || err != nil {
				t.Errorf("Purge(%s) returned %d, %v; want %d", s, n, err, want)
			}
		}
		ids := fillGroup(t, q, "a", 200)
		purge(queue.Ready, 1)
		wantJob(t, q, ids[1], queue.Ready, queue.Info[string]{Value: "a1", Due: time.Now()})
		wantJob(t, q, ids[2], queue.Delayed, queue.Info[string]{Value: "a2"})
		must(t, q.Reschedule(t.Context(), ids[1], time.Hour))
		purge(queue.Delayed, 199)
		wantNoKeys(t, q)
	})
}

// A process can die after it has ended a job, and before it has passed the turn on.
func TestTurnThatWasLeftBehind(t *testing.T) {
	noTurns := func(q jobs) jobs {
		q.Store = &watched{
			Store: q.Store,
			write: func(op kv.Op) error {
				if key, _ := op.Range.Single(); strings.Contains(key, "turns/") {
					return kv.ErrClosed
				}
				return nil
			},
		}
		return q
	}
	t.Run("is repaired", func(t *testing.T) {
		onBoth(t, func(t *testing.T, q jobs) {
			must(t, q.PauseGroup(t.Context(), "a"))
			ids := fillGroup(t, q, "a", 2)
			d := newDiary()
			for range 3 {
				work(t, q, 1, d.note)
			}
			wantCounts(t, q, queue.Counts{Delayed: 2})
			time.Sleep(time.Second)
			must(t, noTurns(q).Cancel(t.Context(), ids[0]))
			must(t, q.ResumeGroup(t.Context(), "a"))
			time.Sleep(time.Minute)
			d.want(t, "a1#1@60")
		})
	})
	t.Run("does not stop Retry", func(t *testing.T) {
		onBoth(t, func(t *testing.T, q jobs) {
			q.OnFailure = func(queue.Failure) {}
			ids := fillGroup(t, q, "a", 2)
			err := noTurns(q).Work(t.Context(), 1, func(context.Context, *job) error { return queue.ErrPermanent })
			if !errors.Is(err, kv.ErrClosed) {
				t.Fatalf("Work returned %v, want ErrClosed", err)
			}
			must(t, q.Retry(t.Context(), ids[0]))
			wantNotFound(t, "a second Retry", q.Retry(t.Context(), ids[0]))
			d := newDiary()
			work(t, q, 4, d.note)
			wantCounts(t, q, queue.Counts{})
			d.want(t, "a1#1@0 a0#1@0")
		})
	})
}

func TestLongLineIsNotRead(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		first := fillGroup(t, q, "a", 300)[0]
		fillGroup(t, q, "a", 300)
		s := &watched{Store: q.Store}
		q.Store = s
		wantJob(t, q, first, queue.Ready, queue.Info[string]{Value: "a0", Due: time.Now()})
		wantAge(t, q.GroupBacklogAge, 0)
		if n := s.rows.Swap(0); n > 257 {
			t.Errorf("Job and GroupBacklogAge have read %d rows, want the job and one page", n)
		}
		for range 10 {
			for job, err := range (jobs{Store: s.Store, Prefix: q.Prefix}).Jobs(t.Context(), queue.Ready) {
				must(t, errors.Join(err, q.Cancel(t.Context(), job.ID)))
			}
		}
		wantCounts(t, q, queue.Counts{Ready: 1, Delayed: 589})
		if n := s.rows.Load(); n > 250 {
			t.Errorf("ten hand-overs have read %d rows, want at most 250", n)
		}
	})
}

func TestGroupBacklogAge(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		fillGroup(t, q, "alone", 1)
		time.Sleep(time.Second)
		wantAge(t, q.GroupBacklogAge, 0)
		const groups = 8
		for i := range groups {
			fillGroup(t, q, fmt.Sprint(i), 2+5*i)
			time.Sleep(time.Second)
		}
		for i := range groups {
			wantAge(t, q.GroupBacklogAge, time.Duration(groups-i)*time.Second)
			must(t, q.PauseGroup(t.Context(), fmt.Sprint(i)))
		}
		wantAge(t, q.GroupBacklogAge, 0)
	})
}

func TestGroupsInSmallTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 20 })).DB(0)
		q := jobs{Store: db, Prefix: "q/"}
		for i := range 30 {
			fillGroup(t, q, fmt.Sprint(i), 3)
		}
		_, err := db.Update(t.Context(), func(tx *kv.Tx) (err error) {
			for i := 0; i < 4 && err == nil; i++ {
				_, err = q.EnqueueIn(tx, "", queue.Group("a"))
			}
			if !errors.Is(err, kv.ErrTooLarge) {
				t.Errorf("EnqueueIn returned %v, want ErrTooLarge", err)
			}
			return err
		})
		if err == nil {
			t.Error("the Update has committed")
		}
		_, err = q.Purge(t.Context(), queue.Ready)
		must(t, err)
		wantCounts(t, q, queue.Counts{Ready: 30, Delayed: 30})
		stop := work(t, q, 30, newDiary().note)
		wantCounts(t, q, queue.Counts{})
		stop()
		wantNoKeys(t, q)
	})
}

func TestGroupsOnFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := onFullStore(t, func(q jobs) {
			q.OnFailure = func(queue.Failure) {}
			fillGroup(t, q, "a", 3)
			stop := work(t, q, 1, func(ctx context.Context, _ *job) error {
				return errors.Join(q.PauseGroup(ctx, "a"), queue.RetryAfter(0, errors.New(strings.Repeat("long ", 200))))
			})
			wantCounts(t, q, queue.Counts{Delayed: 3})
			stop()
		})
		must(t, q.ResumeGroup(t.Context(), "a"))
		d := newDiary()
		stop := work(t, q, 4, d.note)
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "a0#2@0 a1#1@0 a2#1@0")
		wantNoKeys(t, q)
	})
}

func TestPausedQueueCostsNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		q := jobs{Store: db, Prefix: "q/"}
		must(t, errors.Join(q.Pause(t.Context()), q.Pause(t.Context())))
		enqueue(t, q, "a")
		enqueue(t, q, "b", queue.Unique("b"))
		d := newDiary()
		stop := work(t, q, 1, d.note)
		time.Sleep(time.Second)
		before, err := db.Revision(t.Context())
		must(t, err)
		time.Sleep(3 * time.Minute)
		if after, err := db.Revision(t.Context()); after != before || err != nil {
			t.Errorf("the pause has taken %d writes, %v", after-before, err)
		}
		must(t, errors.Join(q.Resume(t.Context()), q.Resume(t.Context())))
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "a#1@181 b#1@181")
		wantNoKeys(t, q)
	})
}
