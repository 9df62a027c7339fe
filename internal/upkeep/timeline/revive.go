package timeline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/store"
)

// Reviver restores the newest data for a running member that is about to found a cluster.
type Reviver struct {
	Archive archive.Config
	// Directory is the ID of the member's directory.
	Directory [16]byte
	// Prepare has the restore build a state beside the member's own. Discard deletes that.
	Prepare func(datadir.Build) (*store.Store, error)
	Discard func(*store.Store) error
	Logger  *slog.Logger
}

// longestRevivePause is the longest time between two attempts.
const longestRevivePause = time.Minute

// Revive returns the newest state once no cluster leaves signs of life, or nil if no cluster has used the archive. It keeps
// trying until ctx is done, and tells why it waits.
func (r *Reviver) Revive(ctx context.Context, waits func(error)) (*store.Store, error) {
	s := newListener(r.Archive)
	var failed error
	tell := func(why error) {
		if failed != nil {
			why = fmt.Errorf("%w; the previous attempt has failed: %w", why, failed)
		}
		waits(why)
	}
	for pause, silence := time.Second, catalog.Silence; ; pause = min(2*pause, longestRevivePause) {
		state, err := r.attempt(ctx, s, silence, tell)
		if err == nil || ctx.Err() != nil {
			return state, err
		}
		if errors.Is(err, errAlive) { // two groups of founders must not keep meeting
			silence = catalog.Silence + rand.N(catalog.Silence)
		}
		failed = Unrestored(err)
		r.Logger.Warn("could not restore from the archive", "error", err)
		waits(failed)
		if err := wait.Pause(ctx, nil, pause); err != nil {
			return nil, err
		}
	}
}

// Used reports whether the archive has data. Founders that differ in this do not have the same archive. It returns an error if
// a cluster has claimed a timeline, and none has data.
func (r *Reviver) Used(ctx context.Context) (used bool, err error) {
	in := &reader{bucket: &bucket{inner: r.Archive.Bucket}}
	all, err := in.index(ctx)
	for _, name := range slices.Concat(all.Open(), slices.Collect(maps.Keys(all.Settled))) {
		if err == nil && !used {
			used, err = in.hasData(ctx, name)
		}
	}
	if err == nil && !used && !IsEmpty(all.WithoutData()) {
		err = all.WithoutData()
	}
	if err != nil {
		return false, Unrestored(err)
	}
	return used, nil
}

// Unrestored explains why a member with RestoreEmpty cannot start.
func Unrestored(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("restore from the archive: %w; create the archive's directory if this is a new store", err)
	}
	return fmt.Errorf("restore from the archive: %w", err)
}

func (r *Reviver) attempt(ctx context.Context, s *listener, silence time.Duration, waits func(error)) (state *store.Store, err error) {
	switch used, err := r.Used(ctx); {
	case err != nil:
		return nil, err
	case used:
		if err := checkBranch(ctx, s.bucket, catalog.SourceOf(r.Archive)); err != nil {
			return nil, err
		}
	default: // a cluster may leave its first sign before its claim
		if signs, err := listSigns(ctx, s.bucket, 1); err != nil || len(signs) == 0 && r.Archive.Timeline == "" {
			return nil, err
		}
	}
	if err := s.awaitSilence(ctx, silence, waits); err != nil {
		return nil, err
	}
	waits(errors.New("it is restoring from the archive"))
	job := &restore{src: catalog.SourceOf(r.Archive), warn: warnTo(r.Logger), own: true, into: func(build datadir.Build) (err error) {
		state, err = r.Prepare(build)
		return err
	}}
	next := &catalog.Claim{Witnesses: []string{catalog.Witness(r.Directory)}, Retention: r.Archive.Retention}
	err = s.exclusively(ctx, func(ctx context.Context) error {
		if err := job.run(ctx); err != nil {
			return err
		}
		// Whichever member leads first, it continues the timeline. The index prefers this claim to those of earlier attempts.
		next.Timeline = catalog.Digest("timeline", next.Witnesses, job.origin.Timeline, job.origin.Revision, job.origin.Joint)
		next.Origin, next.Reach, next.Index = job.origin, job.reach, job.origin.Joint.Index
		s.founding.Store(&next.Timeline)
		return putClaim(ctx, s.bucket, next)
	})
	switch {
	case IsEmpty(err):
		return nil, nil
	case err == nil:
		r.Logger.Info("restored from the archive", "timeline", job.reached.Timeline, "revision", job.reached.Revision, "time", job.reached.Time)
		return state, nil
	case next.Name != "": // it would keep a living member without a leader from archiving
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		s.bucket.delete(ctx, next.Name) // if this fails, that cluster's next leader overtakes it
	}
	if state != nil {
		err = errors.Join(err, r.Discard(state))
	}
	return nil, err
}

// checkBranch returns an error if a restore would not know which timeline to take, so that founders say so at once.
func checkBranch(ctx context.Context, b *bucket, src archive.Source) (refusal error) {
	for _, d := range []depth{newestOnly, everything} {
		c, err := readCatalog(ctx, b, d)
		if err != nil {
			return err
		}
		if _, refusal = c.Branch(src); refusal == nil {
			break
		}
	}
	return refusal
}
