package fulldisk

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/queue"
)

// This file has what the owner of the store does, and what the owner may expect.

// model is what has been written below dataPrefix.
type model struct {
	items  map[string]written
	serial int
}

type written struct {
	sum     uint32
	expires time.Time // zero without a TTL
	unknown bool      // a write or a deletion had an unknown outcome
}

const dataPrefix = "data/"

// shape describes writes.
type shape struct {
	keyBytes, valueBytes int
	ttl                  time.Duration
	keys                 int           // how many keys are overwritten; 0 means that each key is new
	writers              int           // concurrent transactions
	pause                time.Duration // after each round of them
}

func (w *world) random(n int) []byte {
	b := make([]byte, n)
	w.noise.Read(b)
	return b
}

// txn returns about 50 kB of writes, or a single one.
func (w *world) txn(s shape) (txn replkv.Txn, bytes int64) {
	for n := 0; n == 0 || bytes < 50_000 && n != s.keys; n++ {
		key := fmt.Sprintf("%s%x", dataPrefix, w.random(s.keyBytes/2))
		if w.serial++; s.keys > 0 {
			key = fmt.Sprintf("%s%0*x", dataPrefix, s.keyBytes, w.serial%s.keys)
		}
		op := replkv.SetOp(key, w.random(s.valueBytes))
		op.TTL = s.ttl
		txn.Then, bytes = append(txn.Then, op), bytes+int64(len(key)+s.valueBytes+50)
	}
	return txn, bytes
}

// write writes about so many bytes. It returns false as soon as the store refuses them.
func (w *world) write(s shape, bytes int64) (accepted bool) {
	w.Helper()
	for accepted = true; accepted && bytes > 0; w.sleep(s.pause) {
		txns := make([]replkv.Txn, s.writers)
		errs := make([]error, s.writers)
		began := time.Now()
		var writers sync.WaitGroup
		for i := range txns {
			db, n := w.db(), int64(0)
			txns[i], n = w.txn(s)
			bytes -= n
			writers.Go(func() { _, errs[i] = db.Txn(w.Context(), txns[i]) })
		}
		writers.Wait()
		inRound := map[string]bool{} // the order of concurrent writes is unknown
		for i, err := range errs {
			if accepted = accepted && !errors.Is(err, replkv.ErrQuota); err != nil && replkv.OutcomeOf(err) == replkv.OutcomeNotDone {
				continue
			}
			for _, op := range txns[i].Then {
				key, _ := op.Range.Single()
				item := written{sum: crc32.ChecksumIEEE(op.Value), unknown: err != nil || inRound[key]}
				if s.ttl > 0 {
					item.expires = began.Add(s.ttl)
				}
				w.items[key], inRound[key] = item, true
			}
		}
	}
	return accepted
}

func (w *world) enqueue(jobs int) {
	w.Helper()
	q := queue.Queue[[]byte]{Store: w.db(), Prefix: "jobs/"}
	for range jobs {
		if _, err := q.Enqueue(w.Context(), w.random(w.IntN(2000))); err != nil {
			break
		}
	}
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	q.Work(ctx, 4, func(ctx context.Context, _ *queue.Job[[]byte]) error { time.Sleep(200 * time.Millisecond); return nil })
}

// clear deletes the keys with a prefix once, and returns the error.
func (w *world) clear(prefix string) error { return w.clearThrough(w.db(), prefix) }

func (w *world) clearThrough(db *replkv.DB, prefix string) error {
	_, err := db.ClearRange(w.Context(), replkv.Prefix(prefix))
	for key, item := range w.items {
		if item.unknown = true; strings.HasPrefix(key, prefix) && err == nil {
			delete(w.items, key)
		} else if strings.HasPrefix(key, prefix) {
			w.items[key] = item
		}
	}
	return err
}

// compact must never be refused.
func (w *world) compact() {
	w.Helper()
	w.await("Compact", time.Minute, func() error {
		db := w.db()
		rev, err := db.Revision(w.Context())
		if err == nil {
			err = db.Compact(w.Context(), rev)
		}
		if errors.Is(err, replkv.ErrQuota) {
			w.must("Compact", err)
		} else if errors.Is(err, replkv.ErrCompacted) {
			return nil
		}
		return err
	})
}

// verify demands that reads work, and return what was acknowledged.
func (w *world) verify() {
	w.Helper()
	var found map[string]uint32
	w.await("Scan", time.Minute, func() error { // only an election may be in the way
		found = make(map[string]uint32, len(w.items))
		for item, err := range w.db().Scan(w.Context(), replkv.Prefix(dataPrefix)) {
			if err != nil {
				return err
			}
			found[item.Key] = crc32.ChecksumIEEE(item.Value)
		}
		return nil
	})
	for key, item := range w.items {
		sum, there := found[key]
		expired := !there && !item.expires.IsZero() && !item.expires.After(time.Now())
		if delete(found, key); !item.unknown && !expired && (!there || sum != item.sum) {
			w.must("an acknowledged write is lost", fmt.Errorf("key %.50q exists: %v", key, there))
		}
	}
	for key := range found {
		w.must("a deleted or refused key exists", fmt.Errorf("key %.50q", key))
	}
}

// recover deletes all data, follows the advice of the errors, and demands a store that works.
func (w *world) recover() {
	w.Helper()
	w.endBackups()
	w.returnAbsent()
	for refusals := 0; ; refusals++ {
		err := w.clear("")
		if err == nil {
			break
		}
		if w.say("deleting: %v", err); refusals == 40 {
			w.must("the deletions make no progress", err)
		}
		w.compact()
		w.sleep(20 * time.Second)
	}
	w.say("all is deleted")
	w.compact()
	w.await("the store does not recover", 3*time.Minute, func() error {
		_, err := w.db().Set(w.Context(), "again", nil)
		for _, db := range w.running() {
			err = errors.Join(err, cluster.CheckHealthy(db))
		}
		return err
	})
	w.verify()
	w.say("recovered")
}
