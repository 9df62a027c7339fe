package metrics

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

const (
	mailsAge   = `replkv_queue_backlog_age_seconds{queue="mails/"} `
	mailsReady = `replkv_queue_jobs{queue="mails/",state="ready"} `
)

func mailsIn(s kv.Store) queue.Queue[string] { return queue.Queue[string]{Store: s, Prefix: "mails/"} }

func enqueue[T any](t *testing.T, q queue.Queue[T], opts ...queue.Option) {
	t.Helper()
	if _, err := q.Enqueue(t.Context(), *new(T), opts...); err != nil {
		t.Fatal(err)
	}
}

func wantTexts(t *testing.T, situation, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("the scrape %s lacks %q:\n%s", situation, text, got)
		}
	}
}

func wantNo(t *testing.T, situation, got, text string) {
	t.Helper()
	if strings.Contains(got, text) {
		t.Errorf("the scrape %s has %q, want it left out:\n%s", situation, text, got)
	}
}

// timedScrape also checks that the scrape does not hang.
func timedScrape(t *testing.T, collectors ...prometheus.Collector) string {
	t.Helper()
	began := time.Now()
	got := scrape(t, collectors...)
	if took := time.Since(began); took > queueTimeout {
		t.Errorf("the scrape took %v, want at most %v", took, queueTimeout)
	}
	return got
}

// slowCounts is a store in which counting a queue's dead letters takes time, or fails.
type slowCounts struct {
	kv.Store
	delay           atomic.Int64 // a time.Duration
	broken          atomic.Bool
	started, active atomic.Int32
}

func (s *slowCounts) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	if r == kv.Prefix("mails/dead/") {
		s.started.Add(1)
		s.active.Add(1)
		defer s.active.Add(-1)
		select {
		case <-time.After(time.Duration(s.delay.Load())):
		case <-ctx.Done():
		}
	}
	if s.broken.Load() {
		return 0, errors.New("broken")
	}
	return s.Store.Count(ctx, r, opts...)
}

// localReads is an application's wrapper that makes reads stale.
type localReads struct{ kv.Store }

func (s localReads) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return s.Store.Revision(ctx, append(opts, kv.Local())...)
}

func (s localReads) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return s.Store.Count(ctx, r, append(opts, kv.Local())...)
}

func (s localReads) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append(opts, kv.Local())...)
}

func TestQueuesInOneRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		mails := mailsIn(db)
		tenant := mailsIn(kv.SubStore(replkvtest.Client(t, db), "a/"))
		binary := queue.Queue[int]{Store: db, Prefix: "\xff/"}
		enqueue(t, mails)
		enqueue(t, mails)
		ctx, stop := context.WithCancel(t.Context())
		var worker sync.WaitGroup
		defer worker.Wait()
		defer stop()
		first := true
		worker.Go(func() {
			mails.Work(ctx, 1, func(ctx context.Context, _ *queue.Job[string]) error {
				if first {
					first = false
					return queue.ErrPermanent
				}
				<-ctx.Done()
				return nil
			})
		})
		time.Sleep(time.Second)
		for range 2 {
			enqueue(t, mails)
		}
		for range 3 {
			enqueue(t, mails, queue.Delay(time.Hour))
		}
		enqueue(t, tenant)
		time.Sleep(7 * time.Second)

		got := scrape(t, NewCollector(db, nil), NewQueueCollector(mails, nil), NewQueueCollector(binary, nil),
			NewQueueCollector(tenant, prometheus.Labels{"queue": "a/mails/"}))
		wantTexts(t, "of three queues", got, mailsAge+"7", mailsReady+"2\n",
			`replkv_queue_jobs{queue="mails/",state="delayed"} 3`,
			`replkv_queue_jobs{queue="mails/",state="running"} 1`,
			`replkv_queue_jobs{queue="mails/",state="dead"} 1`,
			`replkv_queue_jobs{queue="a/mails/",state="ready"} 1`,
			`replkv_queue_backlog_age_seconds{queue="\"\\xff/\""} 0`+"\n")
	})
}

func TestQueueRegistrationFails(t *testing.T) {
	db := replkvtest.Open(t)
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewQueueCollector(mailsIn(db), nil))
	for name, c := range map[string]prometheus.Collector{
		"no Store":         NewQueueCollector(queue.Queue[int]{Prefix: "q/"}, nil),
		"no Prefix":        NewQueueCollector(queue.Queue[int]{Store: db}, nil),
		"the same name":    NewQueueCollector(mailsIn(kv.SubStore(db, "a/")), nil),
		"a reserved label": NewQueueCollector(mailsIn(db), prometheus.Labels{"state": "x"}),
	} {
		if registry.Register(c) == nil {
			t.Errorf("a queue with %s was registered, want an error", name)
		}
	}
}

func TestQueueCountsAreCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowCounts{Store: replkvtest.Open(t)}
		s.delay.Store(int64(time.Second))
		c := NewQueueCollector(mailsIn(s), nil)
		var scrapes sync.WaitGroup
		for range 20 {
			scrapes.Go(func() { wantTexts(t, "of an empty queue", scrape(t, c), mailsAge+"0\n", mailsReady+"0\n") })
		}
		scrapes.Wait()
		enqueue(t, mailsIn(s))
		time.Sleep(5 * time.Second)
		wantTexts(t, "with cached counts", scrape(t, c), mailsAge+"5", mailsReady+"0\n")
		time.Sleep(countPause)
		if n := s.started.Load(); n != 1 {
			t.Errorf("21 scrapes have started %d counts, want 1", n)
		}
		wantTexts(t, "after the pause", scrape(t, c), mailsReady+"1\n")

		s.broken.Store(true)
		time.Sleep(countPause)
		wantNo(t, "after a failed count", scrape(t, c), queueJobsName)
		s.broken.Store(false)
		wantTexts(t, "when counting works again", scrape(t, c), mailsReady+"1\n")
	})
}

func TestQueueCountsSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		s := &slowCounts{Store: db}
		s.delay.Store(int64(10 * time.Second))
		c := NewQueueCollector(mailsIn(s), nil)
		wantIdle := func(situation string) {
			t.Helper()
			synctest.Wait()
			if n := s.active.Load(); n != 0 {
				t.Errorf("%d counts are running %s, want none", n, situation)
			}
		}
		got := timedScrape(t, c)
		wantTexts(t, "during the first count", got, mailsAge)
		wantNo(t, "during the first count", got, queueJobsName)
		time.Sleep(time.Minute)
		wantTexts(t, "during the second count", timedScrape(t, c), mailsReady+"0\n")

		time.Sleep(maxCountAge)
		s.delay.Store(int64(time.Hour))
		wantNo(t, "with only old counts", timedScrape(t, c), queueJobsName)
		time.Sleep(countTimeout)
		timedScrape(t, c)
		wantIdle("just after a count has timed out")

		time.Sleep(countTimeout)
		timedScrape(t, c)
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		wantNo(t, "of a closed store", timedScrape(t, c), "replkv_queue")
		wantIdle("after a scrape has failed")
	})
}

func TestQueueWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		cluster.Lead(1)
		collectors := map[string]prometheus.Collector{
			"a member":             NewQueueCollector(mailsIn(cluster.DB(0)), nil),
			"a client":             NewQueueCollector(mailsIn(cluster.Client(0)), nil),
			"a wrapper with Local": NewQueueCollector(mailsIn(localReads{cluster.DB(0)}), nil),
		}
		enqueue(t, mailsIn(cluster.DB(1)))
		for name, c := range collectors {
			wantTexts(t, "of "+name, scrape(t, c), mailsReady+"1\n")
		}
		cluster.Partition([]int{0}, []int{1, 2})
		enqueue(t, mailsIn(cluster.DB(1)))
		for name, c := range collectors {
			got := timedScrape(t, c, NewCollector(cluster.DB(0), nil))
			wantNo(t, "of "+name+" without a quorum", got, "replkv_queue")
			wantTexts(t, "of "+name+" without a quorum", got, "replkv_has_leader")
		}
		cluster.Heal()
		cluster.WaitReady()
		for name, c := range collectors {
			wantTexts(t, "of "+name+" after the partition", scrape(t, c), mailsAge, mailsReady+"2\n")
		}
	})
}

func TestAgesOfHangingGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mails := mailsIn(replkvtest.Open(t))
		enqueue(t, mails, queue.Group("ann"))
		var worker sync.WaitGroup
		t.Cleanup(worker.Wait)
		worker.Go(func() {
			mails.Work(t.Context(), 2, func(ctx context.Context, _ *queue.Job[string]) error {
				<-ctx.Done()
				return ctx.Err()
			})
		})
		time.Sleep(20 * time.Second)
		enqueue(t, mails, queue.Group("ann"))
		time.Sleep(40 * time.Second)
		wantTexts(t, "of a group that hangs", timedScrape(t, NewQueueCollector(mails, nil)),
			mailsAge+"0\n",
			`replkv_queue_running_age_seconds{queue="mails/"} 60`,
			`replkv_queue_group_backlog_age_seconds{queue="mails/"} 40`)
	})
}
