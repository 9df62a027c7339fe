package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
)

// This file tries to fool a healthy cluster about its archive: objects are lost, a fault lasts, and
// a second cluster writes.

const (
	// restoreBound is how long after a write, and after the latest harm to the archive, a healthy
	// verdict means that the write can be restored. It is MaxLoss, 15 s until a listing shows the
	// harm, 25 s of grace, and time for the calls.
	restoreBound = 45 * time.Second
	ordealStep   = 5 * time.Second
	ordealKey    = "ordeal"
)

// writer is a cluster that writes into the archive, and the model of its branch.
type writer struct {
	*cluster.Cluster
	name   string
	before map[string]string          // the keys without a lease when the ordeal began
	values map[replkv.Revision]string // of ordealKey
}

func (w *writer) leader() (*replkv.DB, error) {
	var leader int
	if err := w.Await(w.Timeout(), func() (ok bool) { leader, ok = w.LeaderNow(); return ok }); err != nil {
		return nil, fmt.Errorf("%s has no leader: %w", w.name, err)
	}
	return w.DB(leader), nil
}

func (w *writer) write(ctx context.Context) (replkv.Revision, error) {
	db, err := w.leader()
	if err != nil {
		return 0, err
	}
	value := fmt.Sprint(w.name, len(w.values))
	rev, err := db.Set(ctx, ordealKey, []byte(value))
	w.values[rev] = value
	return rev, err
}

func lastingKeys(items []replkv.Item) map[string]string {
	keys := map[string]string{}
	for _, item := range items {
		if item.Lease == 0 {
			keys[item.Key] = string(item.Value)
		}
	}
	return keys
}

// check returns an error unless a restore has the data of this writer's branch.
func (w *writer) check(got cluster.Restored) error {
	want := maps.Clone(w.before)
	for _, rev := range slices.Sorted(maps.Keys(w.values)) {
		if rev <= got.Revision {
			want[ordealKey] = w.values[rev]
		}
	}
	if have := lastingKeys(got.Items); !maps.Equal(have, want) {
		return fmt.Errorf("revision %d of the timeline %s has %d keys and the value %q, but %s had %d and %q",
			got.Revision, got.Timeline, len(have), have[ordealKey], w.name, len(want), want[ordealKey])
	}
	return nil
}

// ordeal checks two rules. A restore gives the data of the branch that was asked for, or an error.
// While the verdict is healthy, a restore has every write that is older than restoreBound.
func (r *run) ordeal(ctx context.Context) (err error) {
	if !r.archived() {
		return nil
	}
	rng := r.cfg.random(streamOrdeal)
	if _, err := r.c.AwaitArchive(); err != nil {
		return err
	}
	begin, err := cluster.RestoreArchive(ctx, archive.Source{Bucket: &r.bucket}) // checkArchive has compared that with the history
	if err != nil {
		return err
	}
	production := &writer{r.c, "production", lastingKeys(begin.Items), map[replkv.Revision]string{}}
	writers := []*writer{production}
	if kind := pick(rng, "", "a clone", "a drill"); kind != "" {
		rival := &writer{cluster.New(0), kind, production.before, map[replkv.Revision]string{}}
		defer func() { err = errors.Join(err, rival.Close()) }()
		if err := r.startRival(rival); err != nil {
			return fmt.Errorf("start %s: %w", kind, err)
		}
		writers = append(writers, rival)
	}
	var first replkv.Revision
	var harmed time.Time
	for step := 0; harmed.IsZero() || time.Since(harmed) < restoreBound; step++ {
		if step == 1 {
			r.harmArchive(rng)
		}
		for _, w := range writers {
			rev, err := w.write(ctx)
			if err != nil {
				return fmt.Errorf("write to %s: %w", w.name, err)
			}
			if step == 1 && w == production {
				first, harmed = rev, time.Now()
			}
		}
		if pause(ctx, ordealStep); step%4 == 1 {
			if err := r.checkBranches(ctx, writers); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(r.checkBranches(ctx, writers), r.checkHealthyArchive(ctx, production, first)); err != nil {
		return err
	}
	return r.endOrdeal(ctx, writers)
}

// startRival starts a cluster in a network of its own, from copies of all disks or from the
// archive.
func (r *run) startRival(rival *writer) error {
	r.log.add("nemesis", "starts %s", rival.name)
	r.count(countArchiveRivals)
	rival.Config = func(_ int, cfg *replkv.Config) {
		r.plan.configure(cfg)
		cfg.Archive = archive.Config{Bucket: &r.bucket, MaxLoss: time.Second, Retention: time.Minute}
	}
	if rival.name == "a drill" {
		rival.Bootstrapped = 1
		return errors.Join(rival.RestoreArchive(rival.Add(), archive.Source{Bucket: &r.bucket}), rival.Open(0))
	}
	rival.Bootstrapped = r.c.Bootstrapped
	for _, m := range r.c.Members {
		twin := rival.At(rival.Add())
		twin.ID = m.ID
		twin.Addr = m.Addr
		twin.Out = m.Out
		twin.FS = disk.CrashHard(m.FS)
	}
	for _, i := range r.c.Up() {
		if err := rival.Open(i); err != nil {
			return err
		}
	}
	return nil
}

// harmArchive deletes objects, and begins a fault that lasts.
func (r *run) harmArchive(rng *rand.Rand) {
	for _, suffix := range []string{".chunk", ".base", ".sha256", ".json"} {
		if names := r.bucket.Names(suffix); len(names) > 0 && rng.IntN(3) == 0 {
			lost := names[max(0, len(names)-1-rng.IntN(2))]
			r.log.add("nemesis", "deletes %s", lost)
			r.count(countArchiveLosses)
			r.bucket.Write(lost, nil)
		}
	}
	fault := pick(rng, "none", "unsorted lists", "late lists", "vanishing chunks", "vanishing objects", "garbled bases")
	r.log.add("nemesis", "the archive has this lasting fault: %s", fault)
	r.bucket.SetFaults(func(verb, name string) membucket.Fault {
		switch {
		case verb == "list" && fault == "unsorted lists":
			return membucket.Shuffle
		case verb == "list" && fault == "late lists":
			return membucket.Stale
		case verb == "put" && (fault == "vanishing objects" || fault == "vanishing chunks" && strings.HasSuffix(name, ".chunk")):
			return membucket.Vanish
		case verb == "put" && fault == "garbled bases" && strings.HasSuffix(name, ".base"):
			return membucket.Garble
		}
		return membucket.None
	})
}

// checkBranches restores the timeline of each writer that knows it to be its own.
func (r *run) checkBranches(ctx context.Context, writers []*writer) error {
	owners := map[string][]*writer{}
	for _, w := range writers {
		db, err := w.leader()
		if err != nil {
			return err
		}
		if name := db.Status().Archive.Timeline; name != "" {
			owners[name] = append(owners[name], w)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(owners)) {
		got, err := cluster.RestoreArchive(ctx, archive.Source{Bucket: &r.bucket, Timeline: name})
		if errors.Is(err, archive.ErrNoPoint) || errors.Is(err, archive.ErrFork) {
			continue
		}
		// Until one of two copies has noticed the other, the timeline may have the data of either,
		// but no mixture.
		if err == nil && !slices.ContainsFunc(owners[name], func(w *writer) bool { return w.check(got) == nil }) {
			err = owners[name][0].check(got)
		}
		if r.count(countArchivePoints); err != nil {
			return fmt.Errorf("restore the timeline %s: %w", name, err)
		}
	}
	return nil
}

// checkHealthyArchive returns an error if w is healthy, but a restore that names no timeline lacks
// a revision.
func (r *run) checkHealthyArchive(ctx context.Context, w *writer, rev replkv.Revision) error {
	db, err := w.leader()
	if err != nil {
		return err
	}
	s, src := db.Status(), archive.Source{Bucket: r.bucket.Clone()}
	if s.Health.State != replkv.Healthy {
		r.count(countArchiveAlarms)
		return nil
	}
	got, err := cluster.RestoreArchive(ctx, src)
	if err == nil {
		err = w.check(got)
	}
	if err != nil || got.Revision < rev {
		return fmt.Errorf("%s is healthy with the archive %+v, but a restore gives revision %d and the error %v; want revision %d", w.name, s.Archive, got.Revision, err, rev)
	}
	r.count(countArchiveTrusted)
	return nil
}

// endOrdeal does what an operator would. The archive must then recover by itself.
func (r *run) endOrdeal(ctx context.Context, writers []*writer) error {
	r.bucket.SetFaults(nil)
	for _, w := range writers {
		if _, err := w.write(ctx); err != nil {
			return err
		}
	}
	var own []string
	for _, w := range writers {
		s, err := awaitArchive(w.Cluster)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		own = append(own, s.Timeline)
	}
	if err := r.checkBranches(ctx, writers); err != nil {
		return err
	}
	for i, rival := range writers[1:] {
		list, err := replkv.ListArchive(ctx, &r.bucket)
		names := []string{own[i+1]}
		for _, t := range list {
			if t.Name != own[0] { // both copies may have left the timeline that they shared, and a lost claim may have added one
				names = append(names, t.Name)
			}
		}
		if err := errors.Join(err, rival.Close(), replkv.RetireTimelines(ctx, &r.bucket, names...)); err != nil {
			return err
		}
	}
	last, err := writers[0].write(ctx)
	if err != nil {
		return err
	}
	var s archive.Status
	if r.c.Await(2*time.Minute, func() bool { s, err = r.c.AwaitArchive(); return err == nil && s.Err == nil }) != nil {
		return fmt.Errorf("the archive has not recovered: %+v, %v", s, err)
	}
	got, err := cluster.RestoreArchive(ctx, archive.Source{Bucket: &r.bucket})
	if err != nil || got.Revision < last {
		return fmt.Errorf("after the ordeal, a restore gives revision %d and the error %v; want revision %d", got.Revision, err, last)
	}
	return writers[0].check(got)
}

// awaitArchive allows for the pause after a base that has kept failing.
func awaitArchive(c *cluster.Cluster) (s archive.Status, err error) {
	c.Await(2*time.Minute, func() bool { s, err = c.AwaitArchive(); return err == nil })
	return s, err
}
