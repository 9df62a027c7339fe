package concurrency

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/walk"
	"github.com/replkv/replkv/kv"
)

// This file ends a session whose locks have changed without its doing, although its lease lives on:
//
//   - Another program has deleted the key of a held lock, so the next session has taken over.
//   - A restore has taken the store back in time. It may have brought back any lock that the session has
//     ever released. The session cannot remember all of those, so it ends after any restore.
//
// The session looks after each renewal. A watch would notice sooner, but a member allows far fewer
// watches than locks. The read is a Txn, because no wrapper can make that stale, and because taking a
// lock needs the same right. A read that fails proves nothing, and ends no session.

var errRestored = errors.New("the store has been restored to an earlier state")

// restoreJump is a rise of the revision that only a restore causes. A restored store goes on at least 10^12
// above its data, which may lack the latest writes. A million writes a second would need six days for this rise.
const restoreJump = 500_000_000_000

// verifyKeys is how many keys one Txn reads.
const verifyKeys = 1000

// verify ends the session if its locks are not what it believes. It reads nothing until the session
// has entered a queue.
func (s *Session) verify(ctx context.Context) {
	s.mu.Lock()
	before := s.revision
	var places []*place
	for _, p := range s.places {
		if p.held {
			places = append(places, p)
		}
	}
	if len(places) == 0 && s.latest != nil { // only for the revision, but Authorize may need a key
		places = append(places, s.latest)
	}
	s.mu.Unlock()
	tooLarge := func(err error) bool { return errors.Is(err, kv.ErrTooLarge) }
	for batch := range slices.Chunk(places, verifyKeys) {
		walk.Divide(batch, tooLarge, func(part []*place) error { return s.verifyPart(ctx, part, before) })
	}
}

// verifyPart reads the keys of some places. The store has had the revision before.
func (s *Session) verifyPart(ctx context.Context, places []*place, before kv.Revision) error {
	var txn kv.Txn
	for _, p := range places {
		txn.Then = append(txn.Then, getKey(p.key))
	}
	res, err := s.store.Txn(ctx, txn)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if res.Revision < before || res.Revision-before > restoreJump {
		s.end(errRestored)
	}
	s.revision = max(s.revision, res.Revision)
	for i, p := range places {
		if p.held && !p.q.shows(res.Results[i].Items, p.spot()) {
			s.end(fmt.Errorf("lock %q: %w", p.name, errDeleted))
		}
	}
	return nil
}
