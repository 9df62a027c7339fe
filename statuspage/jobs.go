package statuspage

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/upkeep/inventory"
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
	Queue inventory.Queue
	State queue.State
	Jobs  []job
	Skip  int // how many jobs are on the earlier pages
	More  bool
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
	if skip := r.FormValue("skip"); skip != "" {
		n, err := strconv.ParseUint(skip, 10, 30)
		if err != nil {
			p.Error = fmt.Sprintf("%q is not a number of jobs to skip.", skip)
		}
		p.Skip = int(n)
	}
	if p.Error == "" {
		ctx, cancel := withinSearchTime(r)
		defer cancel()
		p.fail(b.readJobs(ctx, p))
	}
	render(w, "jobs", p)
}

// readJobs fills the page. It counts last, because a large queue may use up the time.
func (b *browser) readJobs(ctx context.Context, p *jobsPage) error {
	store := &visibleJobs{
		Store: b.local,
		hide:  b.hide,
		skip:  p.Skip,
	}
	for j, err := range inventory.Jobs(ctx, store, p.Queue.Prefix, p.State) {
		if err != nil {
			return err
		}
		if len(p.Jobs) == jobsOnPage {
			p.More = true
			break
		}
		p.Jobs = append(p.Jobs, showJob(j, time.Now()))
	}
	// The counts include hidden jobs, so they must not reveal a queue whose keys are all hidden.
	hidden, err := b.allHidden(ctx, p.Queue.Prefix, 0)
	if err == nil && (!hidden || len(p.Jobs) > 0) {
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
		shown.Value = new(showValue(kv.Item{Key: j.ValueKey, Value: j.Value}, false))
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

// Previous returns how many jobs come before the previous page.
func (p *jobsPage) Previous() int { return max(0, p.Skip-jobsOnPage) }

// Next returns how many jobs come before the next page.
func (p *jobsPage) Next() int { return p.Skip + len(p.Jobs) }

// Groups returns the first paused groups.
func (p *jobsPage) Groups() []string {
	return p.Queue.PausedGroups[:min(len(p.Queue.PausedGroups), groupsShown)]
}

// OtherGroups returns how many paused groups Groups leaves out.
func (p *jobsPage) OtherGroups() int { return len(p.Queue.PausedGroups) - len(p.Groups()) }

// visibleJobs is a store without the hidden keys, whose scans together leave out their first items.
// A queue scans one key for each job, so the values of the jobs on earlier pages are not read.
type visibleJobs struct {
	kv.Store
	hide func(key string) bool
	skip int
}

func (s *visibleJobs) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if s.hide(key) {
		return kv.Item{}, kv.ErrNotFound
	}
	return s.Store.Get(ctx, key, opts...)
}

func (s *visibleJobs) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		for item, err := range s.Store.Scan(ctx, r, opts...) {
			switch {
			case err == nil && s.hide(item.Key):
			case err == nil && s.skip > 0:
				s.skip--
			case !yield(item, err):
				return
			}
		}
	}
}
