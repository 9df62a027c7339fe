package queue_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func TestBacklogAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queue.Queue[int]{Store: replkvtest.Open(t), Prefix: "q/"}
		add := func(delay time.Duration) string {
			t.Helper()
			id, err := q.Enqueue(t.Context(), 0, queue.Delay(delay))
			if err != nil {
				t.Fatal(err)
			}
			return id
		}
		wantAge := func(situation string, want time.Duration) {
			t.Helper()
			got, err := q.BacklogAge(t.Context())
			if err != nil || got.Round(time.Second) != want {
				t.Errorf("BacklogAge %s: %v, %v; want %v", situation, got, err, want)
			}
		}
		wantAge("of an empty queue", 0)
		add(time.Hour)
		delayed := add(10 * time.Second)
		time.Sleep(5 * time.Second)
		wantAge("before any job is due", 0)
		time.Sleep(10 * time.Second)
		wantAge("after a delay has passed", 5*time.Second)
		add(0)
		time.Sleep(2 * time.Second)
		wantAge("when the delayed job is the oldest", 7*time.Second)
		if err := q.Cancel(t.Context(), delayed); err != nil {
			t.Fatal(err)
		}
		add(time.Second)
		add(0)
		time.Sleep(3 * time.Second)
		wantAge("when a job without a delay is the oldest", 5*time.Second)

		q.Prefix = ""
		if _, err := q.BacklogAge(t.Context()); !errors.Is(err, kv.ErrInvalidArgument) {
			t.Errorf("BacklogAge without a Prefix: %v, want ErrInvalidArgument", err)
		}
	})
}
