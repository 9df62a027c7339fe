package timeline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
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

// Revive returns the newest state once no cluster leaves signs of life, or nil if the archive has never been used. It keeps
// trying until ctx is done, and tells why it waits.
func (r *Reviver) Revive(ctx context.Context, waits func(error)) (*store.Store, error) {
	s := &listener{bucket: &bucket{inner: r.Archive.Bucket}, known: map[string]bool{}}
	var failed error
	tell := func(why error) {
		if failed != nil {
			why = fmt.Errorf("%w; the previous attempt has failed: %w", why, failed)
		}
		waits(why)
	}
	for pause, silence := time.Second, Silence; ; pause = min(2*pause, longestRevivePause) {
		state, err := r.attempt(ctx, s, silence, tell)
		if err == nil || ctx.Err() != nil {
			return state, err
		}
		if errors.Is(err, errAlive) { // two groups of founders must not keep meeting
			silence = Silence + rand.N(Silence)
		}
		failed = Unrestored(err)
		r.Logger.Warn("could not restore from the archive", "error", err)
		waits(failed)
		if err := wait.Pause(ctx, nil, pause); err != nil {
			return nil, err
		}
	}
}

// Used reports whether any cluster has claimed a timeline. Founders that differ in this do not have the same archive.
func (r *Reviver) Used(ctx context.Context) (used bool, err error) {
	err = (&bucket{inner: r.Archive.Bucket}).list(ctx, claimsDir, "", func(archive.Object) error {
		used = true
		return errEnough
	})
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
	src := SourceOf(r.Archive)
	c, err := readCatalog(ctx, s.bucket)
	if err == nil {
		_, err = c.branch(src)
	}
	if err != nil && !IsEmpty(err) {
		return nil, err
	}
	if err != nil { // a cluster leaves its first sign before its first base
		if signs, err := listSigns(ctx, s.bucket); err != nil || len(signs) == 0 {
			return nil, err
		}
	}
	if err := s.awaitSilence(ctx, silence, waits); err != nil {
		return nil, err
	}
	waits(errors.New("it is restoring from the archive"))
	var reached archive.Restored
	var reach datadir.Reach
	err = s.exclusively(ctx, func(ctx context.Context) (err error) {
		reached, err = restore(ctx, src, warnOfUnusable(r.Logger), func(build datadir.Build) (err error) {
			state, err = r.Prepare(func(dir string, o store.Options) (datadir.Rebuilt, error) {
				built, err := build(dir, o)
				reach = built.Reach
				return built, err
			})
			return err
		})
		return err
	})
	if IsEmpty(err) {
		return nil, nil
	}
	if err == nil { // whichever member leads first, it continues the timeline
		dirHashes := []string{dirHash(r.Directory)}
		next := &claim{Timeline: digest("timeline", dirHashes, reached.Timeline, reached.Revision), DirHashes: dirHashes, Origin: originOf(reached, src), Retention: r.Archive.Retention, Reach: reach}
		err = next.put(ctx, s.bucket)
	}
	if err != nil && state != nil {
		return nil, errors.Join(err, r.Discard(state))
	}
	if err == nil {
		r.Logger.Info("restored from the archive", "timeline", reached.Timeline, "revision", reached.Revision, "time", reached.Time)
	}
	return state, err
}
