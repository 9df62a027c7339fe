package queue_test

import (
	"context"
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
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	send := func(_ context.Context, to string) error {
		fmt.Println("mail to", to)
		stop()
		return nil
	}

	type Mail struct{ To string }
	mails := queue.Queue[Mail]{Store: db, Prefix: "mails/"}
	_, err = mails.Enqueue(ctx, Mail{To: "ann@example.com"}, queue.Dedup("welcome/ann", time.Hour))
	check(err)
	err = mails.Work(ctx, 8, func(ctx context.Context, job *queue.Job[Mail]) error { // until ctx is done
		return send(ctx, job.Value.To)
	})
	fmt.Println(err)
	// Output:
	// mail to ann@example.com
	// context canceled
}
