package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
)

func enqueue(t *testing.T, q queue.Queue[string], value string, opts ...queue.Option) string {
	t.Helper()
	id, err := q.Enqueue(t.Context(), value, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// work runs a worker until the test ends. The job "fails" fails, and all others never end.
func work(t *testing.T, q queue.Queue[string]) {
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		q.Work(ctx, 1, func(ctx context.Context, j *queue.Job[string]) error {
			if j.Value == "fails" {
				return errors.New("550 \"<b>ann</b>\" is unknown\nsecond line")
			}
			<-ctx.Done()
			return ctx.Err()
		})
	})
	t.Cleanup(func() {
		cancel()
		worker.Wait()
	})
}

func TestEachCountLeadsToItsJobs(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		q := queue.Queue[string]{
			Store:       db,
			Prefix:      "mails & more/",
			MaxAttempts: 1,
		}
		work(t, q)
		ids := map[string]string{}
		for _, value := range []string{"fails", "runs", "waits"} {
			ids[value] = enqueue(t, q, value)
			time.Sleep(time.Minute)
		}
		ids["later"] = enqueue(t, q, "later", queue.Delay(90*time.Minute))
		if err := errors.Join(q.Pause(t.Context()), q.PauseGroup(t.Context(), "<i>")); err != nil {
			t.Fatal(err)
		}
		list := get(t, h, "/layers")
		wants(t, list, "paused; 1 paused group<")
		counts := regexp.MustCompile(`<a href="jobs[^>]*state=(\w+)">1</a>`).FindAllStringSubmatch(list, -1)
		if len(counts) != 4 {
			t.Fatalf("%d counts are links:\n%s", len(counts), list)
		}
		for _, count := range counts {
			page := click(t, h, count[0], "1")
			want := map[string][]string{
				"dead":    {ids["fails"], "&#34;fails&#34;", "Died 3 min ago (2000-01-01 ", "550 &#34;&lt;b&gt;ann&lt;/b&gt;&#34; is unknown\nsecond line"},
				"running": {ids["runs"], "&#34;runs&#34;", "Started 2 min ago", fmt.Sprintf(":%d</code>", os.Getpid())},
				"ready":   {ids["waits"], "&#34;waits&#34;", "Due 1 min ago"},
				"delayed": {ids["later"], "&#34;later&#34;", "Due in 1 h"},
			}
			wants(t, page, want[count[1]]...)
			wants(t, page, "The queue is paused", "<code>&lt;i&gt;</code>", "Running 1<", "Dead 1<")
			if n := strings.Count(page, `class="job"`); n != 1 {
				t.Errorf("%d jobs are %s, want 1", n, count[1])
			}
		}
	})
}

func TestJobsOnSeveralPages(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		q := queue.Queue[string]{Store: db, Prefix: "q/"}
		const jobs = 2*jobsOnPage + 1
		for i := range jobs { // the ready jobs come from two ranges of keys
			enqueue(t, q, fmt.Sprint("job-", i, "."), queue.Delay(time.Duration(i%2)*time.Second))
		}
		time.Sleep(time.Minute)
		first := get(t, h, "/jobs?queue=q/&state=ready")
		second := click(t, h, first, "Next jobs")
		third := click(t, h, second, "Next jobs")
		lacks(t, first, "Previous jobs")
		lacks(t, third, "Next jobs")
		for i := range jobs {
			if n := strings.Count(first+second+third, fmt.Sprint("job-", i, ".")); n != 1 {
				t.Errorf("job %d is listed %d times", i, n)
			}
		}
		if click(t, h, third, "Previous jobs") != second {
			t.Error("the previous page is not the one that led here")
		}
		for query, want := range map[string]string{
			"queue=q/&state=lost":  "is not a state of a job",
			"queue=q/&skip=-1":     "is not a number of jobs",
			"queue=q/&skip=999":    "There are no more running jobs",
			"state=dead":           "has no Prefix",
			"queue=no/&state=dead": "There are no dead jobs",
		} {
			wants(t, get(t, h, "/jobs?"+query), want)
		}
	})
}
