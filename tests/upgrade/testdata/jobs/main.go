// Command jobs uses a queue through the endpoint in its argument. It answers each line of its input
// with one line. A line has a verb and its argument. The test builds it with the last release.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

func main() {
	db, err := client.Dial(client.Config{Endpoints: os.Args[1:], Insecure: true})
	if err != nil {
		log.Fatal(err)
	}
	q := queue.Queue[string]{Store: db, Prefix: "q/", Backoff: func(int) time.Duration { return 0 }}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		verb, arg, _ := strings.Cut(in.Text(), " ")
		ctx, stop := context.WithTimeout(context.Background(), time.Minute)
		answer := make(chan string, 1)
		switch verb {
		case "enqueue":
			_, err := q.Enqueue(ctx, arg)
			answer <- fmt.Sprint(err)
		case "add": // a value and a delay; the answer is the ID
			value, delay := withDelay(arg)
			id, err := q.Enqueue(ctx, value, queue.Delay(delay))
			if err != nil {
				log.Fatal(err)
			}
			answer <- id
		case "cancel":
			answer <- fmt.Sprint(q.Cancel(ctx, arg))
		case "move": // an ID and a delay
			id, delay := withDelay(arg)
			answer <- fmt.Sprint(q.Reschedule(ctx, id, delay))
		case "work": // until the program ends
			go func() { log.Fatal(q.Work(context.Background(), 2, tally(db))) }()
			answer <- "working"
		case "every":
			ctx, stop := context.WithTimeout(ctx, time.Second)
			answer <- fmt.Sprint(errors.Is(q.Every(ctx, arg, 100*365*24*time.Hour, arg), context.DeadlineExceeded))
			stop()
		case "finish", "fail", "hold": // one job. "hold" answers while it runs, and never ends
			ended := make(chan error, 1)
			go func() {
				ended <- q.Work(ctx, 1, func(_ context.Context, job *queue.Job[string]) error {
					if answer <- fmt.Sprint(job.Value, "#", job.Attempt); verb == "hold" {
						select {}
					}
					if stop(); verb == "fail" {
						return queue.ErrPermanent
					}
					return nil
				})
			}()
			if verb == "hold" {
				fmt.Println(<-answer)
				select {}
			}
			if err := <-ended; len(answer) == 0 {
				answer <- err.Error()
			}
		}
		fmt.Println(<-answer)
		stop()
	}
}

func withDelay(arg string) (string, time.Duration) {
	word, text, _ := strings.Cut(arg, " ")
	delay, err := time.ParseDuration(text)
	if err != nil {
		log.Fatal(err)
	}
	return word, delay
}

// tally counts the attempts and the results of each job. The first attempt fails if the value ends
// with an exclamation mark. The test has a copy of this function.
func tally(db kv.KV) func(context.Context, *queue.Job[string]) error {
	return func(ctx context.Context, job *queue.Job[string]) error {
		if _, err := db.Set(ctx, "attempts/"+job.Value, nil); err != nil {
			return err
		}
		if job.Attempt == 1 && strings.HasSuffix(job.Value, "!") {
			return queue.RetryAfter(100*time.Millisecond, nil)
		}
		_, err := db.Update(ctx, func(tx *kv.Tx) error {
			return errors.Join(job.Finish(tx), tx.Set("results/"+job.Value, []byte("old")))
		})
		return err
	}
}
