package sim

import (
	"context"
	"sync"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
)

// lineages judges the replicas of an operator: a lineage has one history, and a disk with data
// keeps it.
type lineages struct {
	r    *run
	stop func()

	mu      sync.Mutex // protects the fields below
	chains  map[place][32]byte
	leaders map[place]string
	disks   map[int]holding
	swaps   map[int]*replkv.DB // handles whose disks have been replaced
	foreign map[int]bool
}

// place is an index or a term in a lineage.
type place struct {
	lineage [16]byte
	number  uint64
}

// holding is the data that a disk is known to have.
type holding struct {
	lineage  [16]byte
	revision replkv.Revision
	by       *replkv.DB
}

func watchLineages(r *run) *lineages {
	l := &lineages{r: r, chains: map[place][32]byte{}, leaders: map[place]string{}, disks: map[int]holding{}, swaps: map[int]*replkv.DB{}, foreign: map[int]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, r.plan.election/5) {
			for i := range r.c.Len() {
				if db := r.c.DB(i); db != nil && db.Err() == nil {
					l.look(i, db)
				}
			}
		}
	})
	l.stop = func() {
		cancel()
		wg.Wait()
	}
	return l
}

func (l *lineages) look(i int, db *replkv.DB) {
	s := db.Status()
	index, chain := hook.Inspect(db).Chain()
	again := db.Status()
	l.mu.Lock()
	defer l.mu.Unlock()
	if had := l.disks[i]; had.revision > 1 && l.swaps[i] != db && (s.Lineage != had.lineage || had.by == db && s.Revision < had.revision) {
		l.r.fail("%s had revision %d of lineage %x, but has revision %d of %x", s.ID, had.revision, had.lineage, s.Revision, s.Lineage)
	}
	if s.Lineage == [16]byte{} || l.swaps[i] == db {
		return
	}
	l.disks[i] = holding{s.Lineage, s.Revision, db}
	if other, ok := l.chains[place{s.Lineage, index}]; ok && other != chain {
		l.r.fail("lineage %x has two histories: %s differs at index %d", s.Lineage, s.ID, index)
	}
	l.chains[place{s.Lineage, index}] = chain
	if term := (place{s.Lineage, s.Term}); s.Role == "leader" && again.Term == s.Term {
		if other, ok := l.leaders[term]; ok && other != s.ID {
			l.r.fail("lineage %x has two leaders in term %d: %s and %s", s.Lineage, s.Term, other, s.ID)
		}
		l.leaders[term] = s.ID
	}
}

// swapped is called when the operator replaces the disk of a replica that is down.
func (l *lineages) swapped(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.disks, i)
	l.swaps[i] = l.r.c.DB(i)
}

func (l *lineages) setForeign(i int, foreign bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.foreign[i] = foreign
}

// isForeign reports whether a replica has a disk of an earlier bootstrap.
func (l *lineages) isForeign(i int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.foreign[i]
}
