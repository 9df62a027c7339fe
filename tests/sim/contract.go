package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
)

const (
	// outageLimit is the longest time without an answer from a quorum that counts as keeping it.
	// Lasting faults have the same bound.
	outageLimit = 15 * time.Second
	// A restore may lack the writes of the default MaxLoss. archiveSlack allows for the upload, and
	// for a new leader's start.
	maxLoss      = 5 * time.Second
	archiveSlack = 5 * time.Second
)

// contract judges what the store promises to an orchestrator. Unlike the orchestrator, it looks
// into the members.
type contract struct {
	r    *run
	stop func() // ends demandQuorum or recordWrites

	strict bool // the quorum must be kept

	mu         sync.Mutex // protects the fields below
	histories  [][16]byte // the lineages that have served, in order
	mayRestore bool       // all disks may be lost
	writes     map[string]write
}

// write is an acknowledged write.
type write struct {
	value    string
	revision replkv.Revision
	lineage  [16]byte
	at       time.Time
}

func newContract(r *run) *contract {
	return &contract{r: r, stop: func() {}, writes: map[string]write{}}
}

// live returns the members that run.
func (k *contract) live() (dbs []*replkv.DB) {
	for i := range k.r.c.Len() {
		if db := k.r.c.DB(i); db != nil && db.Err() == nil {
			dbs = append(dbs, db)
		}
	}
	return dbs
}

// callInTurn calls one member after another, until stop is called.
func (k *contract) callInTurn(call func(ctx context.Context, db *replkv.DB, n int)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			if dbs := k.live(); len(dbs) > 0 {
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
					defer cancel()
					call(ctx, dbs[n%len(dbs)], n)
				})
			}
			pause(ctx, 500*time.Millisecond)
		}
	})
	k.stop = func() {
		k.strict = false
		cancel()
		wg.Wait()
	}
}

// demandQuorum requires that a majority of the voters runs at all times, and that linearizable
// reads keep working.
func (k *contract) demandQuorum() {
	k.strict = true
	answered := time.Now()
	k.callInTurn(func(ctx context.Context, db *replkv.DB, _ int) {
		_, err := db.Get(ctx, "absent")
		k.mu.Lock()
		defer k.mu.Unlock()
		if errors.Is(err, replkv.ErrNotFound) {
			answered = time.Now()
		} else if time.Since(answered) > outageLimit {
			k.r.fail("the quorum is lost: no member has answered a read for %v: %v", outageLimit, err)
			answered = time.Now()
		}
	})
}

func votersOf(s replkv.Status) (ids []string) {
	for _, m := range s.Members {
		if !m.Nonvoter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// census returns the voters in the newest table that a running member has, and the status of the
// running members that are in that table. up counts the voters among those.
func (k *contract) census() (voters []string, members []replkv.Status, up int) {
	var newest replkv.Status
	for _, db := range k.live() {
		s := db.Status()
		if members = append(members, s); s.MembershipIndex > newest.MembershipIndex {
			newest = s
		}
	}
	voters = votersOf(newest)
	members = slices.DeleteFunc(members, func(s replkv.Status) bool {
		return !slices.ContainsFunc(newest.Members, func(m replkv.MemberStatus) bool { return m.ID == s.ID })
	})
	for _, s := range members {
		if slices.Contains(voters, s.ID) {
			up++
		}
	}
	return voters, members, up
}

// ended is called when a member's process has ended.
func (k *contract) ended(id string) {
	if !k.strict {
		return
	}
	if voters, _, up := k.census(); up <= len(voters)/2 {
		k.r.fail("the quorum is lost: after the end of %s, only %d of the voters %v run", id, up, voters)
	}
}

// fullStrength reports whether the cluster has all its voters, and serves through every member.
func (k *contract) fullStrength() bool {
	voters, members, up := k.census()
	return len(voters) == podVoters && up == podVoters && len(members) == len(k.live()) &&
		!slices.ContainsFunc(members, func(s replkv.Status) bool { return s.Health.State == replkv.Unavailable })
}

// admitsLoss reports whether most voters are gone, and each remaining member with data says so.
func (k *contract) admitsLoss() bool {
	voters, members, up := k.census()
	return len(voters) > 0 && up <= len(voters)/2 && !slices.ContainsFunc(members, func(s replkv.Status) bool {
		return s.Health.State != replkv.Unavailable || s.Revision > 1 && s.Health.Cause != replkv.CauseNoQuorum
	})
}

// served is called when a member has passed a probe or acknowledged a write. Only a restore may
// begin another history, and the earlier one must never serve again.
func (k *contract) served(db *replkv.DB) [16]byte {
	s := db.Status()
	k.mu.Lock()
	defer k.mu.Unlock()
	switch i := slices.Index(k.histories, s.Lineage); {
	case s.Lineage == [16]byte{}: // the initial members have yet to name their history
	case i < 0 && (len(k.histories) == 0 || k.mayRestore):
		if k.histories = append(k.histories, s.Lineage); len(k.histories) > 1 {
			k.r.count(countRestored)
		}
	case i < 0 || i < len(k.histories)-1:
		k.r.fail("two histories are served: %s serves %x, after %x", s.ID, s.Lineage, k.histories)
	}
	return s.Lineage
}

func (k *contract) allowRestore() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mayRestore = true
}

// recordWrites notes what the store contains, and keeps adding keys.
func (k *contract) recordWrites() error {
	first := k.live()[0]
	for item, err := range first.Scan(context.Background(), replkv.All()) {
		if err != nil {
			return err
		}
		if item.Lease == 0 {
			k.writes[item.Key] = write{string(item.Value), item.ModRevision, first.Status().Lineage, time.Now()}
		}
	}
	k.callInTurn(func(ctx context.Context, db *replkv.DB, n int) {
		key := fmt.Sprint("recorded/", n)
		if rev, err := db.Set(ctx, key, []byte(key)); err == nil {
			lineage := k.served(db)
			k.mu.Lock()
			defer k.mu.Unlock()
			k.writes[key] = write{key, rev, lineage, time.Now()}
		}
	})
	return nil
}

// checkWrites looks for each recorded write. A restore may lose only what an earlier history had no
// time to archive.
func (k *contract) checkWrites() error {
	db, items := k.live()[0], map[string]replkv.Item{}
	for item, err := range db.Scan(context.Background(), replkv.All()) {
		if err != nil {
			return err
		}
		items[item.Key] = item
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	last := map[[16]byte]time.Time{}
	for _, w := range k.writes {
		if w.at.After(last[w.lineage]) {
			last[w.lineage] = w.at
		}
	}
	lineage := db.Status().Lineage
	for key, w := range k.writes {
		item, found := items[key]
		if !found && w.lineage != lineage && last[w.lineage].Sub(w.at) < maxLoss+archiveSlack {
			continue
		}
		if item.ModRevision != w.revision || string(item.Value) != w.value {
			return fmt.Errorf("%s was acknowledged at revision %d, but the store has %+v", key, w.revision, item)
		}
	}
	return nil
}
