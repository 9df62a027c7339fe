package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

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
			switch check(err); job.Value {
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
