//go:build linux

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/replkv/replkv/kv"
)

// sequences writes each key once. A key must exist if its write was acknowledged, and must not
// exist if the outcome of the write was OutcomeNotDone. Some of the keys are kept after the round.
type sequences struct {
	r *round

	mu    sync.Mutex // protects the fields below
	fates map[string]kv.Outcome
}

func newSequences(r *round) *sequences { return &sequences{r: r, fates: map[string]kv.Outcome{}} }

// One in keepEvery keys is kept after the round.
const keepEvery = 50

func (s *sequences) work(ctx context.Context, rng *rand.Rand, worker int) {
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("seq/%s%d/%06d", s.r.prefix, worker, n)
		if n%keepEvery == 0 {
			key = fmt.Sprintf("keep/%s%d/%06d", s.r.prefix, worker, n)
		}
		wctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), between(rng, 20*ms, 2500*ms))
		// Some values are a few kB long, so that there is enough data for log files and snapshots.
		_, err := s.r.anyKV(rng).Set(wctx, key, make([]byte, rng.IntN(2)*rng.IntN(8192)), kv.IfAbsent())
		cancel()
		s.r.write(err)
		s.mu.Lock()
		s.fates[key] = kv.OutcomeOf(err)
		s.mu.Unlock()
		pauseFor(ctx, between(rng, 5*ms, 25*ms))
	}
}

func (s *sequences) check(ctx context.Context) {
	s.r.histories++
	var found []kv.Item
	for _, prefix := range []string{"seq/", "keep/"} {
		for item, err := range s.r.all.Scan(ctx, kv.Prefix(prefix+s.r.prefix), kv.KeysOnly()) {
			if err != nil {
				s.r.l.violation("scan of %s%s: %v", prefix, s.r.prefix, err)
				return
			}
			found = append(found, item)
		}
	}
	s.judge(found)
}

// judge compares the keys that exist with the outcomes of their writes.
func (s *sequences) judge(found []kv.Item) {
	there := map[string]bool{}
	for _, item := range found {
		if item.Version != 1 {
			s.r.l.violation("%s was written twice: it has version %d", item.Key, item.Version)
		}
		there[item.Key] = true
	}
	for key, fate := range s.fates {
		switch {
		case fate == kv.OutcomeDone && !there[key]:
			s.r.l.violation("%s was acknowledged, but is lost", key)
		case fate == kv.OutcomeNotDone && there[key]:
			s.r.l.violation("%s was not done, but exists", key)
		}
	}
}

// kept returns the acknowledged keys that are kept after the round.
func (s *sequences) kept() (keys []string) {
	for key, fate := range s.fates {
		if fate == kv.OutcomeDone && key[0] == 'k' {
			keys = append(keys, key)
		}
	}
	return keys
}
