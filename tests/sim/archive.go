package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// archived reports whether the cluster of this run has an archive. The others must stay without
// one, because an archive makes the members keep more of their logs.
func (r *run) archived() bool { return r.cfg.Seed%3 == 1 }

// disturbArchive makes the bucket fail, hang, repeat requests, list unsorted and late, and now and
// then fail for seconds.
func (r *run) disturbArchive() {
	rng := rand.New(rand.NewPCG(r.cfg.Seed, 43))
	var outageEnds time.Time
	r.bucket.SetFaults(func(string, string) membucket.Fault {
		n := rng.IntN(100)
		if n == 0 {
			outageEnds = time.Now().Add(time.Duration(rng.IntN(8000)) * time.Millisecond)
		}
		switch {
		case time.Now().Before(outageEnds):
			return membucket.Fail
		case n >= 80:
			return []membucket.Fault{membucket.Shuffle, membucket.Stale}[n%2]
		case n >= 20:
			return membucket.None
		case n == 1:
			r.count(countArchiveHangs)
			return membucket.Hang
		}
		r.count(countArchiveFaults)
		return []membucket.Fault{membucket.Fail, membucket.LoseAnswer, membucket.Repeat, membucket.Delay}[n%4]
	})
}

// sampledPoints is how many revisions a run restores besides the ends of all spans, unless
// REPLKV_SIM_POINTS is "all".
const sampledPoints = 3

// checkArchive restores the points that the archive offers, and compares them with what was
// committed.
func (r *run) checkArchive(ctx context.Context) error {
	if !r.archived() || r.load.Final() == 0 {
		return nil
	}
	r.bucket.SetFaults(nil)
	if _, err := r.c.AwaitArchive(); err != nil {
		return err
	}
	list, err := replkv.ListArchive(ctx, &r.bucket)
	if err != nil || len(list) != 1 || len(list[0].Problems) > 0 || len(r.bucket.Changed()) > 0 {
		return fmt.Errorf("the archive has %+v with the error %v and the changed objects %q, want one whole timeline", list, err, r.bucket.Changed())
	}
	spans := list[0].Spans
	if newest := spans[len(spans)-1].To.Revision; newest < r.load.Final() {
		return fmt.Errorf("the archive ends at revision %d, want %d", newest, r.load.Final())
	}
	r.cover.add(countArchiveGaps, len(spans)-1)
	rng := rand.New(rand.NewPCG(r.cfg.Seed, 44))
	for _, s := range spans {
		for rev := s.From.Revision; rev <= min(s.To.Revision, r.load.Final()); rev++ {
			end := rev == s.From.Revision || rev == s.To.Revision || rev == r.load.Final()
			if end || rng.Int64N(int64(r.load.Final())) < sampledPoints || os.Getenv("REPLKV_SIM_POINTS") == "all" {
				if err := r.checkPoint(ctx, rev); err != nil {
					return fmt.Errorf("restore revision %d from the archive: %w", rev, err)
				}
			}
		}
	}
	return nil
}

func (r *run) checkPoint(ctx context.Context, rev replkv.Revision) error {
	got, err := cluster.RestoreArchive(ctx, archive.Source{Bucket: &r.bucket, Revision: rev})
	if err != nil {
		return err
	}
	r.count(countArchivePoints)
	var wrong []string
	if got.Revision != rev {
		wrong = append(wrong, fmt.Sprint("it has reached revision ", got.Revision))
	}
	wrong = append(wrong, r.load.Differences(rev, got.Items)...)
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong, "; "))
	}
	return nil
}
