package sim

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// This file has what happens in a life of a diskless cluster, and how the life ends.

const (
	// verdictGrace is by how much the archive of a healthy cluster may lag beyond MaxLoss while its
	// bucket fails.
	verdictGrace = 25 * time.Second
	// standInTime is enough for a member to notice that it has no leader, and to upload what it has
	// applied or begin a base.
	standInTime = 25 * time.Second
)

// live lets the clients write, and disturbs the cluster. A third of the lives end at their first
// healthy moment.
func (d *diskless) live() error {
	d.provider.refuseDeletes(d.rng.IntN(5) == 0)
	if d.rng.IntN(3) == 0 {
		d.r.count(countEarlyLosses)
		return nil
	}
	if d.brief {
		pause(context.Background(), d.within(2*d.archive.MaxLoss))
		return nil
	}
	for range 1 + d.rng.IntN(3) {
		pause(context.Background(), d.within(15*time.Second))
		events := []func() error{d.outage, d.outage, d.restartLeader}
		if !d.alone() {
			events = append(events, d.transfer, d.replaceLeader, d.rollOut)
		}
		if err := pick(d.rng, events...)(); err != nil {
			return err
		}
	}
	if d.rng.IntN(2) == 0 {
		pause(context.Background(), d.within(40*time.Second))
	}
	return nil
}

func (d *diskless) outage() error {
	length, fault := d.within(time.Minute), pick(d.rng, membucket.Fail, membucket.Fail, membucket.Hang, membucket.LoseAnswer)
	d.note("the bucket has the fault %d for %v", fault, length)
	d.r.count(countBucketOutages)
	d.provider.fail(fault, length)
	return nil
}

// leader waits until the cluster can afford to lose a member, and returns the one that leads. The
// archive may be behind.
func (d *diskless) leader() (leader int, err error) {
	err = d.await("a leader with all its voters", func() bool {
		up, ready := d.c.Up(), 0
		for _, i := range up {
			s := d.c.DB(i).Status()
			if s.Role == "leader" && len(s.Members) == len(up) {
				leader, ready = i, ready+1
			}
			if !s.MayVote || s.LeaderID == "" || len(votersOf(s)) != d.voters {
				return false
			}
		}
		return ready == 1
	})
	return leader, err
}

func (d *diskless) transfer() error {
	i, err := d.leader()
	if err == nil {
		d.note("%s hands on the leadership: %v", d.c.At(i).ID, d.c.DB(i).TransferLeadership(context.Background(), ""))
	}
	return err
}

// restartLeader kills the leader, which keeps its directory.
func (d *diskless) restartLeader() error {
	i, err := d.leader()
	if err != nil {
		return err
	}
	d.note("%s is killed, and starts again", d.c.At(i).ID)
	d.kill(i)
	pause(context.Background(), d.within(2*d.r.plan.election))
	return d.start(i)
}

func (d *diskless) replaceLeader() error {
	i, err := d.leader()
	if err != nil {
		return err
	}
	d.note("%s is killed, and replaced", d.c.At(i).ID)
	d.kill(i)
	d.names.List(d.c.At(i).Addr, false)
	return d.deploy()
}

// rollOut replaces each replica, as soon as its successor is ready.
func (d *diskless) rollOut() error {
	d.note("a rollout begins")
	d.r.count(countDisklessRollouts)
	for _, old := range d.c.Up() {
		if err := d.deploy(); err != nil {
			return err
		}
		added := d.c.DB(d.c.Len() - 1)
		if err := d.await("the readiness of a new replica", func() bool { return isReady(added) }); err != nil {
			return err
		}
		d.shutDown([]int{old}, 0)
		d.names.List(d.c.At(old).Addr, false)
	}
	return nil
}

func isReady(db *replkv.DB) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	w := httptest.NewRecorder()
	db.HealthHandler().ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/readyz", nil))
	return w.Code == http.StatusOK
}

// shutDown calls Shutdown on members in a random order, up to apart after each other. It returns
// their errors.
func (d *diskless) shutDown(members []int, apart time.Duration) (err error) {
	results := make(chan error, len(members))
	for _, n := range d.rng.Perm(len(members)) {
		m, link := d.c.At(members[n]), d.links[members[n]]
		d.note("%s gets SIGTERM", m.ID)
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), shutdownLimit)
			defer cancel()
			err := m.DB().Shutdown(ctx)
			link.cut()
			d.note("Shutdown of %s: %v", m.ID, err)
			results <- err
		}()
		if apart > 0 {
			pause(context.Background(), d.within(apart))
		}
	}
	for _, i := range members {
		err = errors.Join(err, <-results)
		d.c.At(i).Down = true
	}
	d.publish()
	return err
}

// end waits for a healthy moment, and destroys the cluster under load.
func (d *diskless) end() error {
	if err := d.awaitHealth(); err != nil {
		return err
	}
	safe, all := time.Now().Add(-d.archive.MaxLoss), d.c.Up()
	if d.provider.failedSince(safe) {
		d.r.count(countGraces)
		safe = safe.Add(-verdictGrace)
	}
	d.note("all are healthy, so the writes until %.3fs are safe", safe.Sub(d.r.log.began).Seconds())
	d.ledger.promise("the verdict was healthy", func(w *entry) bool { return !w.at.After(safe) })
	d.provider.lost()
	clean := false
	switch n := d.rng.IntN(5); {
	case n < 2:
		clean = d.terminateAll()
	case n == 2 && !d.alone():
		if err := d.loseMajorityFirst(); err != nil {
			return err
		}
	default:
		d.note("all are killed")
		d.r.count(countKillsOfAll)
		d.kill(all...)
	}
	if d.ledger.stopClients(); clean {
		d.ledger.promise("every Shutdown returned nil", func(*entry) bool { return true })
	} else if d.alone() && d.provider.listsLate {
		pause(context.Background(), membucket.Late) // it restores at once, and cannot know of objects that are not listed yet
	}
	d.bury(all)
	return nil
}

// terminateAll reports whether every Shutdown has returned nil.
func (d *diskless) terminateAll() bool {
	if d.rng.IntN(4) == 0 {
		_ = d.outage() // it cannot fail
		pause(context.Background(), d.within(time.Second))
	}
	if d.shutDown(d.c.Up(), pick(d.rng, 0, 0, 50*time.Millisecond, time.Second, 8*time.Second)) != nil {
		d.r.count(countFailedStops)
		return false
	}
	d.r.count(countCleanStops)
	return true
}

// loseMajorityFirst kills a majority of the voters, and the other members later. Replacements may
// start in between.
func (d *diskless) loseMajorityFirst() error {
	d.r.count(countMajoritiesFirst)
	rest := d.c.Up()
	voters := votersOf(d.c.DB(rest[0]).Status())
	first := slices.DeleteFunc(slices.Clone(rest), func(i int) bool { return !slices.Contains(voters, d.c.At(i).ID) })
	d.rng.Shuffle(len(first), func(i, j int) { first[i], first[j] = first[j], first[i] })
	first = first[:len(first)/2+1]
	d.note("the members %v are killed", first)
	d.kill(first...)
	lost, rest := time.Now(), d.c.Up()
	if d.rng.IntN(2) == 0 {
		for _, i := range first {
			d.names.List(d.c.At(i).Addr, false)
			if err := d.deploy(); err != nil {
				return err
			}
		}
	}
	pause(context.Background(), d.within(2*standInTime))
	if time.Since(lost) > standInTime && !d.provider.failedSince(lost) {
		for _, i := range rest {
			if d.links[i].beganBaseSince(lost) { // its log does not reach back to the archive, and a base may take minutes
				d.r.count(countLeaderlessBases)
				continue
			}
			applied := d.c.DB(i).Status().Revision
			d.ledger.promise("a member without a quorum had applied it", func(w *entry) bool { return w.revision <= applied })
		}
	}
	d.note("the members %v are killed", rest)
	d.kill(rest...)
	return nil
}

// bury takes the addresses of lost members out of the name, except for fewer than a majority of the
// voters.
func (d *diskless) bury(members []int) {
	if d.alone() {
		return
	}
	for _, i := range members {
		d.dead = append(d.dead, d.c.At(i).Addr)
	}
	d.rng.Shuffle(len(d.dead), func(i, j int) { d.dead[i], d.dead[j] = d.dead[j], d.dead[i] })
	stay := d.rng.IntN(d.voters/2 + 1)
	for n, addr := range d.dead {
		if d.names.List(addr, n < stay); n < stay && d.rng.IntN(2) == 0 {
			d.c.Net.Isolate(hostOf(addr)) // its node is dead, and refuses no connection
		}
	}
	d.dead = d.dead[:stay]
	d.note("the name keeps %v", d.dead)
}
