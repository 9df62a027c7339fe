package cluster_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/statuspage"
)

var progressText = regexp.MustCompile(`([\d.]+ \w*B) of ([\d.]+ \w*B) from (another member|the archive)`)

// shownProgress is the progress in a text. It is zero if the text has none.
type shownProgress struct {
	done, total int64
	from        string
}

func progressIn(t *testing.T, text string) shownProgress {
	t.Helper()
	m := progressText.FindStringSubmatch(text)
	if m == nil {
		return shownProgress{}
	}
	done, err := input.Size(m[1])
	noErrors(t, err)
	total, err := input.Size(m[2])
	noErrors(t, err)
	return shownProgress{done, total, m[3]}
}

// progress returns the progress in the verdict of member i.
func (c *Cluster) progress(t *testing.T, i int) shownProgress {
	t.Helper()
	return progressIn(t, c.DB(i).Status().Health.Reason)
}

// notReadyWithProgress checks that /readyz of member i fails, and that it shows a transfer.
func (c *Cluster) notReadyWithProgress(t *testing.T, i int, from string) {
	t.Helper()
	w := httptest.NewRecorder()
	c.DB(i).HealthHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	if w.Code != http.StatusServiceUnavailable || progressIn(t, w.Body.String()).from != from {
		t.Errorf("/readyz = %d %q, want 503 with the progress from %s", w.Code, w.Body, from)
	}
}

// progressLog keeps the lines of a log that show progress.
type progressLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *progressLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if progressText.Match(p) {
		l.lines = append(l.lines, string(p))
	}
	return len(p), nil
}

func (l *progressLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *progressLog) wantFewLines(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.lines); n < 1 || n > 4 {
		t.Errorf("the log has %d lines with progress, want 1 to 4: %q", n, l.lines)
	}
}

// beginSlowSnapshot returns a cluster whose member away is receiving 8 MiB or more, at 1 MiB/s.
func beginSlowSnapshot(t *testing.T, log *progressLog) (c *Cluster, away int) {
	c = NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
		smallLogs(i, cfg)
		cfg.SnapshotRateBytes = 1 << 20
		cfg.Logger = log.logger()
	}))
	lead := c.Leader()
	away = (lead + 1) % 3
	missed := c.DB(lead).Status().LastLogIndex + 1
	c.Crash(away)
	writeNoise(t, c.DB(lead), 1024)
	c.outrun(away, missed)
	c.Restart(away)
	c.wait("the verdict to show progress", func() bool { return c.progress(t, away).done > 0 })
	return c, away
}

func TestSnapshotShowsProgress(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var log progressLog
		c, away := beginSlowSnapshot(t, &log)
		first := c.progress(t, away)
		if first.total < 8<<20 || first.total > 12<<20 || first.done > first.total/2 {
			t.Errorf("first progress = %+v, want less than half of 8 to 12 MiB", first)
		}
		if h := c.DB(away).Status().Health; h.Cause != replkv.CauseCatchingUp {
			t.Errorf("cause of %q = %q, want %q", h, h.Cause, replkv.CauseCatchingUp)
		}
		c.notReadyWithProgress(t, away, "another member")
		page := httptest.NewRecorder()
		statuspage.New(c.DB(away), statuspage.Options{}).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/", nil))
		if got := progressIn(t, page.Body.String()); got.total != first.total {
			t.Errorf("progress on the page = %+v, want a total of %d", got, first.total)
		}
		c.wait("most of the state", func() bool { return c.progress(t, away).done > first.total*3/4 })
		c.wait("the member to be healthy", func() bool { return cluster.CheckHealthy(c.DB(away)) == nil })
		log.wantFewLines(t)
	})
}

func TestResumedSnapshotCountsKeptFiles(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c, away := beginSlowSnapshot(t, new(progressLog))
		whole := c.progress(t, away).total
		c.wait("most of the state", func() bool { return c.progress(t, away).done > whole*3/4 })
		c.Stop(away)
		c.Restart(away)
		c.watch("the next attempt", func() bool { return c.progress(t, away).total > 0 })
		if got := c.progress(t, away); got.done < whole/2 || got.total < whole*9/10 {
			t.Errorf("the next attempt begins with %+v, want more than half of about %d", got, whole)
		}
		c.WaitReady()
	})
}

func TestAbandonedSnapshotShowsNoProgress(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c, away := beginSlowSnapshot(t, new(progressLog))
		c.Partition(c.others(away))
		c.wait("the progress to go away", func() bool { return c.progress(t, away) == shownProgress{} })
		if n := c.snapshotsInstalled(away); n != 0 {
			t.Errorf("snapshots installed = %d, want 0", n)
		}
		c.Heal()
		c.WaitReady()
	})
}

func TestRepairShowsProgress(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.SnapshotRateBytes = 1 << 20 }))
		lead := c.Leader()
		wrong := (lead + 1) % 3
		db := c.DB(wrong)
		writeNoise(t, c.DB(lead), 400)
		c.in.Planted = true
		noErrors(t, db.Ready(t.Context()), hook.Inspect(db).Plant("0", "wrong"))
		if err := db.Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Fatalf("Scrub = %v, want ErrCorrupt", err)
		}
		c.wait("the verdict to show progress", func() bool { return c.progress(t, wrong).done > 0 })
		if h := db.Status().Health; h.Cause != replkv.CauseDamage {
			t.Errorf("cause of %q = %q, want %q", h, h.Cause, replkv.CauseDamage)
		}
		c.notReadyWithProgress(t, wrong, "another member")
		c.wait("the repair", func() bool { return cluster.CheckHealthy(db) == nil })
	})
}

// tricklingBucket delivers objects at 100 KiB/s while trickles is set. While broken is set, they
// cannot be read.
type tricklingBucket struct {
	membucket.Bucket
	trickles, broken atomic.Bool
}

func (b *tricklingBucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := b.Bucket.Get(ctx, name)
	if err != nil || !strings.HasSuffix(name, ".base") && !strings.HasSuffix(name, ".chunk") {
		return r, err
	}
	return tricklingObject{r, b}, nil
}

type tricklingObject struct {
	io.ReadCloser
	bucket *tricklingBucket
}

func (o tricklingObject) Read(p []byte) (int, error) {
	if o.bucket.broken.Load() {
		return 0, membucket.ErrFault
	}
	n, err := o.ReadCloser.Read(p[:min(len(p), 10<<10)])
	if o.bucket.trickles.Load() {
		time.Sleep(time.Duration(n) * time.Second / (100 << 10))
	}
	return n, err
}

// slowArchive returns n members with RestoreEmpty, whose archive has 1.5 MiB or more.
func slowArchive(t *testing.T, n int, log *progressLog) (*Cluster, *tricklingBucket) {
	b := new(tricklingBucket)
	c := NewCluster(t, n, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		cfg.Logger = log.logger()
	}))
	writeNoise(t, c.DB(c.Leader()), 192)
	c.archived()
	b.trickles.Store(true)
	return c, b
}

func TestAutomaticRestoreShowsProgress(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var log progressLog
		c, b := slowArchive(t, 3, &log)
		c.loseDisks(0, 1, 2)
		c.within(0, replkv.Unavailable, "from the archive")
		c.wait("the verdict to show progress", func() bool { return c.progress(t, 0).done > 0 })
		if got := c.progress(t, 0); got.total < 1536<<10 || got.total > 2<<20 || got.done == got.total {
			t.Errorf("first progress = %+v, want a part of 1.5 to 2 MiB", got)
		}
		c.notReadyWithProgress(t, 0, "the archive")

		b.broken.Store(true)
		c.says(0, membucket.ErrFault.Error())
		if got := c.progress(t, 0); got != (shownProgress{}) {
			t.Errorf("progress after a failed attempt = %+v, want none", got)
		}

		b.broken.Store(false)
		noErrors(t, c.in.Await(5*time.Minute, func() bool { return cluster.CheckHealthy(c.DB(0)) == nil }))
		log.wantFewLines(t)
	})
}

// A single member restores within Open, so only its log can show the progress.
func TestRestoreInOpenLogsProgress(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var log progressLog
		c, _ := slowArchive(t, 1, &log)
		c.loseDisks(0)
		c.WaitReady()
		c.finds(0, "191")
		log.wantFewLines(t)
	})
}
