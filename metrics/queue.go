package metrics

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

const (
	queueAgeName        = "replkv_queue_backlog_age_seconds"
	queueGroupAgeName   = "replkv_queue_group_backlog_age_seconds"
	queueRunningAgeName = "replkv_queue_running_age_seconds"
	queueJobsName       = "replkv_queue_jobs"
)

// queueTimeout limits how long a scrape waits for a queue. Prometheus waits 10 s by default.
const queueTimeout = 2 * time.Second

// NewQueueCollector returns a collector for one queue. It exports the number of jobs in each state,
// and the queue's BacklogAge, GroupBacklogAge and RunningAge. Register one collector for each queue:
//
//	registry.MustRegister(metrics.NewQueueCollector(mails, nil))
//
// Every metric has the given labels, plus the label queue, which contains q.Prefix. A prefix that
// is not valid UTF-8, or begins with a quotation mark, is quoted as in Go. To name the queue
// yourself, pass the label queue. Do that for a queue in a SubStore, because q.Prefix lacks the
// SubStore's prefix. All queues in a registry need the same label names. The label state is
// reserved.
//
// Each scrape reads BacklogAge and RunningAge, and waits at most 2 s. If that fails, for example without a
// quorum or after the store has been closed, the scrape succeeds without the queue's metrics.
//
// Counting reads every job, so the collector reuses the counts and GroupBacklogAge for 30 s. A count that takes longer
// than the scrape continues for up to a minute, or until the store is closed. Until the count ends,
// scrapes get the previous counts, unless these are more than 3 minutes old.
//
// The collector is safe for concurrent use, and does no work unless it is scraped.
func NewQueueCollector[T any](q queue.Queue[T], labels prometheus.Labels) prometheus.Collector {
	all := prometheus.Labels{"queue": queueLabel(q.Prefix)}
	maps.Copy(all, labels)
	c := &queueCollector{
		groupAgeDesc:   prometheus.NewDesc(queueGroupAgeName, "How long the oldest job has been waiting for earlier jobs of its group, from a recent count; paused groups do not count.", nil, all),
		runningAgeDesc: prometheus.NewDesc(queueRunningAgeName, "How long the oldest attempt has been running; 0 if none is.", nil, all),
		ageDesc:        prometheus.NewDesc(queueAgeName, "How long the oldest job that is due has been waiting; 0 if no job is due.", nil, all),
		jobsDesc:       prometheus.NewDesc(queueJobsName, "Jobs in each state, from a recent count.", []string{"state"}, all),
	}
	if q.Store == nil || q.Prefix == "" {
		c.ageDesc = prometheus.NewInvalidDesc(errors.New("the queue needs a Store and a Prefix"))
	}
	c.age = q.BacklogAge
	c.runningAge = q.RunningAge
	q.Store = freshRevision{q.Store}
	c.counts.count = func(ctx context.Context) (n queueCounts, err error) {
		n.Counts, err = q.Counts(ctx)
		n.groupAge, n.groupErr = q.GroupBacklogAge(ctx) // last, so that it cannot use up the time of the counts
		return n, err
	}
	return c
}

func queueLabel(prefix string) string {
	if !utf8.ValidString(prefix) || strings.HasPrefix(prefix, `"`) {
		return strconv.Quote(prefix)
	}
	return prefix
}

// freshRevision makes Counts read the current revision, even if the application has wrapped the
// store to add Local or MaxStaleness. A Txn has no such options.
type freshRevision struct{ kv.Store }

func (s freshRevision) Revision(ctx context.Context, _ ...kv.ReadOption) (kv.Revision, error) {
	res, err := s.Txn(ctx, kv.Txn{})
	return res.Revision, err
}

type queueCollector struct {
	ageDesc, groupAgeDesc, runningAgeDesc, jobsDesc *prometheus.Desc

	age, runningAge func(context.Context) (time.Duration, error)
	counts          countCache
}

// Describe implements prometheus.Collector.
func (c *queueCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.ageDesc
	out <- c.groupAgeDesc
	out <- c.runningAgeDesc
	out <- c.jobsDesc
}

// Collect implements prometheus.Collector. It reports no error, because that would fail the whole
// scrape, and hide the store's metrics when they are needed most.
func (c *queueCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), queueTimeout)
	defer cancel()
	age, err := c.age(ctx)
	if err != nil {
		c.counts.drop()
		return
	}
	out <- metric(c.ageDesc, prometheus.GaugeValue, age.Seconds())
	if age, err := c.runningAge(ctx); err == nil {
		out <- metric(c.runningAgeDesc, prometheus.GaugeValue, age.Seconds())
	}
	n, ok := c.counts.get(ctx)
	if !ok {
		return
	}
	if n.groupErr == nil {
		out <- metric(c.groupAgeDesc, prometheus.GaugeValue, n.groupAge.Seconds())
	}
	for state, jobs := range map[queue.State]int64{queue.Ready: n.Ready, queue.Delayed: n.Delayed, queue.Running: n.Running, queue.Dead: n.Dead} {
		out <- metric(c.jobsDesc, prometheus.GaugeValue, float64(jobs), string(state))
	}
}
