package archiver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// owner plays a cluster and its owner, with stand-ins for the objects.
type owner struct {
	*testing.T
	bucket  *membucket.Bucket
	random  *rand.Rand
	claim   *catalog.OwnerRecord
	history []string // the timeline that has written each entry of the running cluster
}

const week = 7 * 24 * time.Hour

func (o *owner) must(err error) {
	if o.Helper(); err != nil {
		o.Fatal(err)
	}
}

// write appends two entries, and adds a base if one is due.
func (o *owner) write() {
	name := o.claim.Timeline
	o.history = append(o.history, name, name)
	last := len(o.history)
	began := time.Now().Add(-time.Duration(last) * time.Hour)
	put(o.T, o.bucket, name, began, fmt.Sprintf("%d-%d", last-1, last))
	policy := catalog.BasePolicy{MinReplayCost: 100, Retention: week, Now: time.Now()}
	if c := o.catalog(newestOnly); policy.BaseDue(c.Metadata, catalog.PlanNewest(c.Find(name))) {
		put(o.T, o.bucket, name, began, fmt.Sprint(last))
	}
}

func (o *owner) catalog(d listingScope) *catalog.Catalog {
	c, err := readCatalog(o.Context(), &bucket{inner: o.bucket}, d)
	o.must(err)
	return c
}

// restore goes on in a new timeline, after the first entries of the history.
func (o *owner) restore(entries int, self bool) {
	o.history = o.history[:entries]
	o.claim = &catalog.OwnerRecord{Timeline: fmt.Sprintf("%08x", o.random.Uint32()), Term: 1, Retention: week}
	if entries > 0 {
		o.claim.Origin = catalog.Origin{Timeline: o.history[entries-1], Point: archive.Point{Revision: kv.Revision(entries)}, BranchPoint: catalog.BranchPoint{Index: uint64(entries)}, AutoRestored: self}
	}
	o.must(putOwnerRecord(o.Context(), &bucket{inner: o.bucket}, o.claim))
	o.write()
}

// verdict checks that a restore gives the history unless there is an alarm.
func (o *owner) verdict() catalog.Alarm {
	c := o.catalog(newestOnly)
	if alarm := c.Alarm(o.claim.Timeline, archive.Config{}); alarm.Err != nil {
		return alarm
	}
	for _, c := range []*catalog.Catalog{c, o.catalog(wholeArchive)} {
		p, err := (&restore{src: catalog.AutoRestoreSource(archive.Config{})}).choosePlan(o.Context(), c, newExcludedObjects())
		o.must(err)
		next := p.FirstStage().Base.Index
		for _, stage := range p.Stages() {
			for ; next <= stage.Index; next++ {
				if o.history[next-1] != stage.Timeline.Name {
					o.Fatalf("a restore takes entry %d from %s, and not from %s", next, stage.Timeline.Name, o.history[next-1])
				}
			}
		}
		if int(p.Index) != len(o.history) {
			o.Fatalf("a restore ends with entry %d of %d", p.Index, len(o.history))
		}
	}
	return catalog.Alarm{}
}

func branchNames(c *catalog.Catalog) (names []string) {
	for _, t := range c.Branches() {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return names
}

func (o *owner) prune() {
	before := branchNames(o.catalog(wholeArchive))
	o.must(prune(o.Context(), &reader{bucket: &bucket{inner: o.bucket}}, o.claim, week))
	if after := branchNames(o.catalog(wholeArchive)); !slices.Equal(before, after) {
		o.Fatalf("pruning has changed the branches from %v to %v", before, after)
	}
}

func TestYearOfAnArchive(t *testing.T) {
	sweep.Heavy(t)
	for seed := range sweep.Size[uint64](4, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &owner{T: t, bucket: &membucket.Bucket{}, random: rand.New(rand.NewPCG(seed, 0))}
				o.restore(0, false)
				for end := time.Now().Add(52 * week); time.Now().Before(end); time.Sleep(time.Duration(1+o.random.IntN(3)*o.random.IntN(120)) * time.Hour) {
					switch n, back := o.random.IntN(10), len(o.history)-1-o.random.IntN(6); {
					case n < 4:
						o.restore(len(o.history), n > 0)
					case n == 4 && back > 0:
						if _, err := planned(t, o.bucket, o.claim.Timeline, kv.Revision(back)); err == nil {
							o.restore(back, false)
						}
					default:
						o.write()
					}
					o.prune()
					if _, names, advised := strings.Cut(o.verdict().Advice, "retire ARCHIVE "); advised && o.random.IntN(2) == 0 {
						r, err := Retire(t.Context(), o.bucket, strings.Fields(names))
						o.must(err)
						_, err = Retire(t.Context(), o.bucket, r.Undecided) // a leader does not read the owner records of historical timelines
						o.must(err)
						o.must(o.verdict().Err)
					}
				}
			})
		})
	}
}
