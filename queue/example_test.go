package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"
	_ "time/tzdata"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func Example() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		send := func(_ context.Context, to string) error {
			fmt.Println("mail to", to)
			stop()
			return nil
		}

		type Mail struct{ To string }
		mails := queue.Queue[Mail]{Store: db, Prefix: "mails/"}
		_, err := mails.Enqueue(ctx, Mail{To: "ann@example.com"}, queue.Dedup("welcome/ann", time.Hour))
		check(err)
		err = mails.Work(ctx, 8, func(ctx context.Context, job *queue.Job[Mail]) error { // until ctx is done
			return send(ctx, job.Value.To)
		})
		fmt.Println(err)
	})
	// Output:
	// mail to ann@example.com
	// context canceled
}

func ExampleGroup() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		send := func(_ context.Context, endpoint, body string) error {
			fmt.Println(endpoint, "gets", body)
			if body == "paid" {
				stop()
			}
			return nil
		}

		type Delivery struct{ Endpoint, Body string }
		hooks := queue.Queue[Delivery]{Store: db, Prefix: "hooks/", Timeout: 10 * time.Second}
		for _, body := range []string{"created", "paid"} {
			_, err := hooks.Enqueue(ctx, Delivery{"shop-7", body}, queue.Group("shop-7"))
			check(err)
		}
		err := hooks.Work(ctx, 256, func(ctx context.Context, job *queue.Job[Delivery]) error {
			return send(ctx, job.Value.Endpoint, job.Value.Body) // gets "paid" only after "created"
		})
		fmt.Println(err)
	})
	// Output:
	// shop-7 gets created
	// shop-7 gets paid
	// context canceled
}

func ExampleQueue_Job() {
	withStore(func(ctx context.Context, _ func(), db *replkv.DB) {
		reminders := queue.Queue[string]{Store: db, Prefix: "reminders/"}
		id, err := reminders.Enqueue(ctx, "order 7", queue.Delay(24*time.Hour))
		check(err)
		check(reminders.Reschedule(ctx, id, 48*time.Hour))
		state, info, err := reminders.Job(ctx, id)
		check(err)
		fmt.Println(info.Value, "is", state)
		check(reminders.Cancel(ctx, id))

		_, _, err = reminders.Job(ctx, id)
		fmt.Println(errors.Is(err, replkv.ErrNotFound))
	})
	// Output:
	// order 7 is delayed
	// true
}

// withStore calls fn with a store that has a single member.
func withStore(fn func(ctx context.Context, stop func(), db *replkv.DB)) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	fn(ctx, stop, db)
}

func ExampleUnique() {
	withStore(func(ctx context.Context, _ func(), db *replkv.DB) {
		reindex := queue.Queue[string]{Store: db, Prefix: "reindex/"}
		first, err := reindex.Enqueue(ctx, "docs/7", queue.Unique("docs/7"))
		check(err)
		second, err := reindex.Enqueue(ctx, "docs/7", queue.Unique("docs/7"))
		check(err)
		fmt.Println(first == second) // true, unless a worker has taken the first job
	})
	// Output: true
}

func Example_urgentAndBulk() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		send := func(_ context.Context, mail string) error {
			fmt.Println(mail)
			stop()
			return nil
		}

		urgent := queue.Queue[string]{Store: db, Prefix: "urgent/"}
		bulk := queue.Queue[string]{Store: db, Prefix: "bulk/"}
		slots := make(chan struct{}, 8)
		do := func(ctx context.Context, job *queue.Job[string]) error {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				return send(ctx, job.Value)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		ended := make(chan error, 2)
		go func() { ended <- urgent.Work(ctx, 8, do) }()
		go func() { ended <- bulk.Work(ctx, 6, do) }()

		_, err := urgent.Enqueue(context.Background(), "your new password")
		check(err)
		<-ended
		<-ended
	})
	// Output: your new password
}

func ExampleDaily() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		reports := queue.Queue[string]{Store: db, Prefix: "reports/"}
		stop()

		berlin, err := time.LoadLocation("Europe/Berlin")
		check(err)
		nightly := queue.Daily(2, 30, berlin)
		err = reports.Repeat(ctx, "nightly", nightly, "sales") // in every process, until ctx is done

		fmt.Println(err)
		saturday := nightly.Next(time.Date(2026, time.March, 28, 0, 0, 0, 0, time.UTC))
		fmt.Println(saturday)
		fmt.Println(nightly.Next(saturday)) // the clocks skip from 02:00 to 03:00
	})
	// Output:
	// context canceled
	// 2026-03-28 02:30:00 +0100 CET
	// 2026-03-29 03:00:00 +0200 CEST
}

// Repeat adds a job every night, and Work runs it. Every process can run both.
func Example_nightly() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		writeReport := func(context.Context, string) error { return nil }

		reports := queue.Queue[string]{Store: db, Prefix: "reports/"}
		berlin, err := time.LoadLocation("Europe/Berlin")
		check(err)
		ended := make(chan error, 2) // both calls run until ctx is done
		go func() { ended <- reports.Repeat(ctx, "nightly", queue.Daily(2, 30, berlin), "sales") }()
		go func() {
			ended <- reports.Work(ctx, 1, func(ctx context.Context, job *queue.Job[string]) error {
				return writeReport(ctx, job.Value)
			})
		}()

		stop()
		fmt.Println(<-ended)
		fmt.Println(<-ended)
	})
	// Output:
	// context canceled
	// context canceled
}

func ExampleQueue_Every() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		reports := queue.Queue[string]{Store: db, Prefix: "reports/", Drain: 20 * time.Second}
		go reports.Every(ctx, "sales", 24*time.Hour, "yesterday's sales") // on every replica
		reports.Work(ctx, 1, func(ctx context.Context, job *queue.Job[string]) error {
			stop()
			fmt.Println(job.Value, ctx.Err()) // because of Drain, the job may finish
			return nil
		})
	})
	// Output: yesterday's sales <nil>
}

// daily is a Schedule for a full hour in a location. A cron library's schedule fits in the same
// way. In a real program, use queue.Daily, which also handles an hour that the clocks skip.
type daily struct {
	hour int
	in   *time.Location
}

func (d daily) Next(t time.Time) time.Time {
	for year, month, day := t.In(d.in).Date(); ; day++ {
		if next := time.Date(year, month, day, d.hour, 0, 0, 0, d.in); next.After(t) {
			return next
		}
	}
}

func ExampleSchedule() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	check(err)
	var nightly queue.Schedule = daily{3, berlin} // for Repeat
	saturday := nightly.Next(time.Date(2026, time.March, 28, 0, 0, 0, 0, time.UTC))
	fmt.Println(saturday)
	fmt.Println(nightly.Next(saturday))
	// Output:
	// 2026-03-28 03:00:00 +0100 CET
	// 2026-03-29 03:00:00 +0200 CEST
}

func ExampleQueue_Repeat() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		bills := queue.Queue[string]{Store: db, Prefix: "bills/"}
		go bills.Repeat(ctx, "usage", queue.Interval(24*time.Hour), "bill usage", queue.SkipUnfinished()) // on every replica
		bills.Work(ctx, 1, func(_ context.Context, job *queue.Job[string]) error {
			fmt.Println(job.Value, "until", job.Period.Format("15:04 MST"))
			stop()
			return nil
		})
	})
	// Output: bill usage until 00:00 UTC
}

func ExamplePostpone() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		tasks := queue.Queue[string]{Store: db, Prefix: "tasks/", MaxAttempts: 1}
		_, err := tasks.Enqueue(ctx, "a kind that only the next release knows")
		check(err)
		tasks.Work(ctx, 1, func(context.Context, *queue.Job[string]) error {
			stop()
			return queue.Postpone(10 * time.Minute)
		})
		for job, err := range tasks.Jobs(context.Background(), queue.Delayed) {
			fmt.Println(job.Attempts, "attempts", err)
		}
	})
	// Output: 0 attempts <nil>
}

func ExampleRetryAfter() {
	withStore(func(ctx context.Context, stop func(), db *replkv.DB) {
		hooks := queue.Queue[string]{Store: db, Prefix: "hooks/", OnFailure: func(f queue.Failure) {
			fmt.Println(f.Attempt, f.Err, f.Dead)
			stop()
		}}
		_, err := hooks.Enqueue(ctx, "https://example.com")
		check(err)
		hooks.Work(ctx, 1, func(context.Context, *queue.Job[string]) error {
			return queue.RetryAfter(time.Hour, errors.New("too many requests"))
		})
	})
	// Output: 1 too many requests false
}

func ExampleQueue_Jobs() {
	withStore(func(ctx context.Context, _ func(), db *replkv.DB) {
		reminders := queue.Queue[string]{Store: db, Prefix: "reminders/"}
		for _, name := range []string{"ann", "bob", "cat"} {
			_, err := reminders.Enqueue(ctx, name, queue.Delay(time.Hour))
			check(err)
		}
		for job, err := range reminders.Jobs(ctx, queue.Delayed) {
			check(err)
			switch job.Value {
			case "ann":
				check(reminders.Cancel(ctx, job.ID))
			case "bob":
				check(reminders.Reschedule(ctx, job.ID, 0))
			}
		}
		fmt.Println(reminders.Purge(ctx, queue.Delayed))
		fmt.Println(reminders.Counts(ctx))
	})
	// Output:
	// 1 <nil>
	// {1 0 0 0} <nil>
}
