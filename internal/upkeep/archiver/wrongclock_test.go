package archiver

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

const (
	oneDay  = 24 * time.Hour
	oneYear = 365 * oneDay
)

// localArchive is a bucket that shares a job's clock. A test cannot set its own clock, so the
// bucket reports the error that the job's clock had at each upload, minus its present error.
type localArchive struct {
	membucket.Bucket
	clockError time.Duration
	errors     map[string]time.Duration
}

func (b *localArchive) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		for o, err := range b.Bucket.List(ctx, prefix, after) {
			o.Modified = o.Modified.Add(b.errors[o.Name] - b.clockError)
			if !yield(o, err) {
				return
			}
		}
	}
}

// periodicJob writes one entry in each run. Without a disk, each run has its own timeline.
type periodicJob struct {
	t        *testing.T
	bucket   *localArchive
	diskless bool
	record   *catalog.OwnerRecord
	runs     uint64
}

func (j *periodicJob) must(err error) {
	if j.t.Helper(); err != nil {
		j.t.Fatal(err)
	}
}

// upload stores the objects of the present run. The entry's timestamp is never later than the
// test's clock, so it does not keep a base backup from expiring.
func (j *periodicJob) upload(kind catalog.ObjectKind) {
	at := catalog.Nanos(time.Now().Add(-2 * oneYear))
	o := &catalog.Object{Timeline: j.record.Timeline, Kind: kind, FirstIndex: j.runs, Index: j.runs, Revision: kv.Revision(j.runs), At: at, Earliest: at, Latest: at}
	names := []string{o.MakeName()}
	if kind == catalog.Base {
		names = append(names, o.MakeName()+catalog.ChecksumSuffix)
	}
	for _, name := range names {
		j.bucket.Write(name, catalog.MarkerContent)
		j.bucket.errors[name] = j.bucket.clockError
	}
}

// run runs the job several times, each after a pause, with a clock that is off by clockError.
func (j *periodicJob) run(times int, pause, clockError time.Duration) {
	j.bucket.clockError = clockError
	b := &bucket{inner: j.bucket}
	for range times {
		time.Sleep(pause)
		if j.record == nil || j.diskless {
			next := &catalog.OwnerRecord{Timeline: fmt.Sprintf("%08x", j.runs), Term: 1, Retention: week}
			if j.record != nil {
				next.Origin = catalog.Origin{Timeline: j.record.Timeline, Point: archive.Point{Revision: kv.Revision(j.runs)}, AutoRestored: true}
			}
			j.must(putOwnerRecord(j.t.Context(), b, next))
			j.bucket.errors[next.Name] = clockError
			j.record = next
		}
		j.runs++
		j.upload(catalog.Chunk)
		j.upload(catalog.Base)
		j.must(prune(j.t.Context(), &reader{bucket: b}, j.record, week))
	}
}

// keeps checks how many runs can be restored.
func (j *periodicJob) keeps(when string, want int) {
	j.t.Helper()
	got := 0
	for _, t := range catalogOf(j.t, &j.bucket.Bucket).Timelines {
		got += len(t.UsableBases())
	}
	if got != want {
		j.t.Errorf("%s, the archive has %d runs, want %d", when, got, want)
	}
}

func TestRetentionCountsGapsAsADay(t *testing.T) {
	wrongClock := func(clockError time.Duration) func(*periodicJob) {
		return func(j *periodicJob) {
			j.run(20, 6*time.Hour, 0)
			j.run(3, 6*time.Hour, clockError)
			j.keeps("with the wrong clock", 23)
			j.run(1, 6*time.Hour, 0)
			j.keeps("when the clock is right again", 24)
			j.run(40, 6*time.Hour, 0)
			j.keeps("ten days later", 29)
		}
	}
	for name, test := range map[string]func(*periodicJob){
		"a year ahead":  wrongClock(oneYear),
		"a year behind": wrongClock(-oneYear),
		"daily": func(j *periodicJob) {
			j.run(20, oneDay, 0)
			j.keeps("after 20 days", 8)
		},
		"weekly": func(j *periodicJob) {
			j.run(20, week, 0)
			j.keeps("after 20 weeks", 8)
		},
	} {
		for _, diskless := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, diskless=%v", name, diskless), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					test(&periodicJob{t: t, bucket: &localArchive{errors: map[string]time.Duration{}}, diskless: diskless})
				})
			})
		}
	}
}

func TestBaseIsDueAfterAWrongClock(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		stored, written time.Duration // by the bucket's clock and the leader's, relative to now
		due             bool
	}{
		"a recent base":                      {stored: -time.Hour, written: -time.Hour},
		"both clocks were ahead":             {stored: oneYear, written: oneYear, due: true},
		"the bucket is ahead, a recent base": {stored: oneYear, written: -time.Hour},
		"the bucket is ahead, an old base":   {stored: oneYear, written: -2 * oneDay, due: true},
	} {
		base := &catalog.Object{Kind: catalog.Base, Index: 1, Revision: 1, Modified: now.Add(c.stored), At: catalog.Nanos(now.Add(c.written))}
		plan := &catalog.Plan{Timeline: &catalog.TimelineObjects{}, Base: base, Chunks: []*catalog.Object{{Index: 2, Revision: 2}}}
		if due := (catalog.BasePolicy{Retention: week, Now: now}).BaseDue(catalog.Metadata{}, plan); due != c.due {
			t.Errorf("%s: BaseDue = %v", name, due)
		}
	}
}
