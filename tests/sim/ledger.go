package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
)

// ledger has the clients of a diskless cluster, and judges what each restore has kept of their
// writes.
type ledger struct {
	r       *run
	clients sync.WaitGroup
	stop    context.CancelFunc

	mu      sync.Mutex // protects the fields below, and those of the writes
	rng     *rand.Rand
	serving []*replkv.DB
	count   int
	writes  []*entry        // that the cluster may have
	highest replkv.Revision // that a client has seen
	floor   replkv.Revision // the highest of the earlier lives
}

// entry records a write. It sets a key that no other write sets.
type entry struct {
	key, value string
	revision   replkv.Revision // 0 if the outcome is unknown
	at         time.Time       // when it was acknowledged
	promised   string          // why it must survive, or ""
}

func newLedger(r *run) *ledger {
	return &ledger{r: r, rng: r.cfg.random(streamLedger), stop: func() {}}
}

func (l *ledger) route(serving []*replkv.DB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.serving = serving
}

func (l *ledger) startClients() {
	ctx, cancel := context.WithCancel(context.Background())
	l.stop = cancel
	for range 2 {
		l.clients.Go(func() {
			for ctx.Err() == nil {
				db, rest := l.next()
				if db != nil {
					_ = l.set(ctx, db) // the write is recorded with an unknown outcome
				}
				pause(ctx, rest)
			}
		})
	}
}

func (l *ledger) stopClients() {
	l.stop()
	l.clients.Wait()
}

// next returns the member for a client's next write, or nil, and the pause after it. Writes come in
// bursts.
func (l *ledger) next() (db *replkv.DB, rest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.serving) > 0 {
		db = pick(l.rng, l.serving...)
	}
	return db, time.Duration(1 + l.rng.Int64N(int64(pick(l.rng, 50*time.Millisecond, 4*time.Second))))
}

// writeOnce shows that the last life accepts a write, with a higher revision than all others.
func (l *ledger) writeOnce(db *replkv.DB) error { return l.set(context.Background(), db) }

func (l *ledger) set(ctx context.Context, db *replkv.DB) error {
	l.mu.Lock()
	l.count++
	w := &entry{key: fmt.Sprint("key ", l.count), value: fmt.Sprintf("%x", l.rng.Uint64())}
	l.writes = append(l.writes, w)
	l.mu.Unlock()
	revision, err := db.Set(ctx, w.key, []byte(w.value))
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if revision <= l.floor {
		l.r.fail("revisions have fallen: a write has got %d, but an earlier life had reached %d", revision, l.floor)
	}
	w.revision = revision
	w.at = time.Now()
	l.highest = max(l.highest, revision)
	return nil
}

// promise demands that those acknowledged writes survive for which covers is true.
func (l *ledger) promise(why string, covers func(*entry) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.writes {
		if w.promised == "" && w.revision != 0 && covers(w) {
			w.promised = why
		}
	}
}

// audit judges the data at the beginning of a life, while no client runs. It returns false if db
// cannot be read yet.
func (l *ledger) audit(db *replkv.DB) bool {
	revision, err := db.Revision(context.Background())
	if err != nil {
		return false
	}
	items := map[string]replkv.Item{}
	for item, err := range db.Scan(context.Background(), replkv.All()) {
		if err != nil {
			return false
		}
		items[item.Key] = item
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.floor = l.highest; revision < l.floor {
		l.r.fail("revisions have fallen from %d to %d", l.floor, revision)
	}
	l.highest = max(l.highest, revision)
	l.compare(items)
	return true
}

// compare demands that items are a beginning of the history, and have all promised writes. They
// must then survive all later lives.
func (l *ledger) compare(items map[string]replkv.Item) {
	var newest replkv.Revision
	for _, item := range items {
		newest = max(newest, item.ModRevision)
	}
	l.writes = slices.DeleteFunc(l.writes, func(w *entry) bool {
		item, kept := items[w.key]
		delete(items, w.key)
		switch {
		case kept && (string(item.Value) != w.value || w.revision != 0 && item.ModRevision != w.revision):
			l.r.fail("%s was set to %s at revision %d, but is %s of revision %d", w.key, w.value, w.revision, item.Value, item.ModRevision)
		case kept && w.revision == 0:
			w.revision, w.at = item.ModRevision, time.Now()
			fallthrough
		case kept:
			l.r.count(countWritesKept)
			w.promised = "an earlier restore had it"
		case w.promised != "":
			l.r.fail("%s of revision %d, acknowledged at %.3fs, is lost although %s", w.key, w.revision, w.at.Sub(l.r.log.began).Seconds(), w.promised)
		case w.revision != 0 && w.revision < newest:
			l.r.fail("%s of revision %d is lost although revision %d is kept", w.key, w.revision, newest)
		case w.revision != 0:
			l.r.count(countWritesLost)
		}
		return !kept
	})
	for key := range items {
		l.r.fail("%s is back, although an earlier restore lacked it", key)
	}
}
