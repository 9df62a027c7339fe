package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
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
				return errors.New("550 \"<b>ann</b>\" is unknown\nsecond \u202eline")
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
				"dead":    {ids["fails"], "&#34;fails&#34;", "Died 3 min ago (2000-01-01 ", "550 &#34;&lt;b&gt;ann&lt;/b&gt;&#34; is unknown\nsecond \\u202eline"},
				"running": {ids["runs"], "&#34;runs&#34;", "Started 2 min ago", fmt.Sprintf(":%d</code>", os.Getpid())},
				"ready":   {ids["waits"], "&#34;waits&#34;", "Due 1 min ago"},
				"delayed": {ids["later"], "&#34;later&#34;", "Due in 1 h 30 min"},
			}
			wants(t, page, want[count[1]]...)
			wants(t, page, "The queue is paused", "<code>&lt;i&gt;</code>", "Running 1<", "Dead 1<")
			if n := strings.Count(page, `class="job"`); n != 1 {
				t.Errorf("%d jobs are %s, want 1", n, count[1])
			}
		}
	})
}

var jobID = regexp.MustCompile(`<h2>(\w+)</h2>`)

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
		if click(t, h, third, "Previous jobs") != second || click(t, h, second, "Previous jobs") != first {
			t.Error("the previous pages are not those that led here")
		}
		for _, id := range jobID.FindAllStringSubmatch(first, 5) {
			if err := q.Abort(t.Context(), id[1]); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := jobID.FindAllString(click(t, h, first, "Next jobs"), -1), jobID.FindAllString(second, -1); !slices.Equal(got, want) {
			t.Errorf("after jobs of the first page have ended, the second has %q, want %q", got, want)
		}
		for query, want := range map[string]string{
			"queue=q/&state=lost":          "is not a state of a job",
			"queue=q/&state=ready&after=z": "There are no more ready jobs",
			"state=dead":                   "has no Prefix",
			"queue=no/&state=dead":         "There are no dead jobs",
		} {
			wants(t, get(t, h, "/jobs?"+query), want)
		}
	})
}

func TestLargeJobs(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		q := queue.Queue[string]{Store: db, Prefix: "q/"}
		value := strings.Repeat("x", 200<<10)
		for range jobsOnPage + 1 {
			enqueue(t, q, value)
		}
		page := get(t, h, "/jobs?queue=q/&state=ready")
		if len(page) > 2*jobsOnPage*shownBytes || click(t, h, click(t, h, page, "Next jobs"), "Previous jobs") != page {
			t.Errorf("the first page has %d bytes, or the second does not lead back to it", len(page))
		}
		if got := click(t, h, page, "Download the whole value"); got != `"`+value+`"` {
			t.Errorf("the download has %d bytes, want %d", len(got), len(value)+2)
		}
	})
}

func TestGroupsAndHiddenJobs(t *testing.T) {
	withKeys(t, func(t *testing.T, db *replkv.DB, h http.Handler) {
		q := queue.Queue[string]{Store: db, Prefix: "q/"}
		first := enqueue(t, q, "first", queue.Group("g"))
		enqueue(t, q, "second", queue.Group("g"))
		for i := range groupsShown + 2 {
			if err := q.PauseGroup(t.Context(), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		wants(t, get(t, h, "/jobs?queue=q/&state=delayed"), "Waits for its group", "second", "</code>, and 2 more")
		hiding := New(db, Options{
			Keys: true,
			Hide: func(key string) bool { return strings.HasPrefix(key, "q/waiting/ready/") },
		})
		page := get(t, hiding, "/jobs?queue=q/&state=ready")
		wants(t, page, "Ready 1", "The application hides these jobs")
		lacks(t, page, "There are no", first)
		if get(t, hiding, "/jobs?queue=q/&state=ready&after=q/") != get(t, hiding, "/jobs?queue=q/&state=ready&after=z") {
			t.Error("the page reveals whether a hidden key follows the cursor")
		}
	})
}
