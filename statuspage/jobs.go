package statuspage

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

const (
	jobsOnPage  = 20
	groupsShown = 100
)

// jobsPage contains the data for the list of a queue's jobs in one state.
type jobsPage struct {
	form
	Queue  inventory.Queue
	State  queue.State
	Jobs   []job
	Hidden bool // Hide has left out jobs
	// A page begins after the key of a job, so that jobs that end meanwhile do not shift the pages.
	First       bool   // this page begins with the first job
	HasPrevious bool   // visible jobs still precede this page
	Previous    string // "" if the previous page is the first
	Next        string // "" if this page is the last
}

// job is an entry in that list.
type job struct {
	ID       string
	When     string // when it is due, has started or has died, as a sentence
	Worker   string
	Attempts int
	Error    string
	Value    *shownValue // nil if the value is hidden or missing
}

// jobs shows the pauses of a queue, and its jobs in one state.
func (b *browser) jobs(w http.ResponseWriter, r *http.Request, top header) {
	p := &jobsPage{
		form:  form{header: top},
		Queue: inventory.Queue{Prefix: r.FormValue("queue")},
		State: cmp.Or(queue.State(r.FormValue("state")), inventory.States[0]),
	}
	ctx, cancel := withinSearchTime(r)
	defer cancel()
	p.fail(b.readJobs(ctx, p, r.FormValue("after")))
	render(w, "jobs", p)
}

// readJobs fills the page. It counts last, because a large queue may use up the time.
func (b *browser) readJobs(ctx context.Context, p *jobsPage, after string) error {
	store := &jobCursor{
		Store: b.local,
		hide:  b.hide,
		after: after,
	}
	for j, err := range inventory.Jobs(ctx, store, p.Queue.Prefix, p.State) {
		if err != nil {
			return err
		}
		if len(p.Jobs) == jobsOnPage {
			p.Next = store.scanned[len(p.Jobs)-1]
			break
		}
		p.Jobs = append(p.Jobs, showJob(j, time.Now()))
	}
	p.First = after == ""
	p.Previous, p.HasPrevious = store.previous()
	// The counts include hidden jobs, so they must not reveal a queue whose keys are all hidden.
	hidden, err := b.allHidden(ctx, p.Queue.Prefix, 0)
	if err == nil && (!hidden || len(p.Jobs) > 0) {
		p.Hidden = store.hidden && p.First // on other pages, it would reveal where a hidden key sorts
		p.Queue, err = inventory.Describe(ctx, b.local, p.Queue.Prefix, b.hide)
	}
	if ctx.Err() != nil {
		return nil // the page has the jobs, without their numbers
	}
	return err
}

func showJob(j inventory.Job, now time.Time) job {
	shown := job{
		ID:       j.ID,
		Worker:   j.Worker,
		Attempts: j.Attempts,
		Error:    escapeInvisible(strings.ToValidUTF8(j.LastError, "\uFFFD")),
	}
	if j.Err == nil {
		shown.Value = new(showValue(kv.Item{Key: j.ValueKey, Value: j.Value}, false, shownBytes))
	}
	switch when := j.When(); {
	case when.IsZero() && j.State == queue.Delayed:
		shown.When = "Waits for its group"
	case when.IsZero():
		shown.When = "No time was recorded"
	case j.State == queue.Running:
		shown.When = "Started " + timeText(when, now)
	case j.State == queue.Dead:
		shown.When = "Died " + timeText(when, now)
	default:
		shown.When = "Due " + timeText(when, now)
	}
	return shown
}

// Groups returns the first paused groups.
func (p *jobsPage) Groups() []string {
	return p.Queue.PausedGroups[:min(len(p.Queue.PausedGroups), groupsShown)]
}

// OtherGroups returns how many paused groups Groups leaves out.
func (p *jobsPage) OtherGroups() int { return len(p.Queue.PausedGroups) - len(p.Groups()) }
