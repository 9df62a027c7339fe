// Command jobs uses a queue through the endpoint in its argument. It answers each line of its input with one line.
// A line has a verb and its argument. The test builds it with an earlier release.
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
