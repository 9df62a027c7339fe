package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
)

// ProfileDiskless replaces the nemesis with an owner who relies on the verdict, and destroys every
// directory while all members are healthy. The cluster must come back from its archive.
const ProfileDiskless = "diskless"

const (
	// lifeLimit is for each wait of the owner. Only a failing run reaches it.
	lifeLimit = 15 * time.Minute
	// The restores in a row after which a leader takes a base, and after which the restore does.
	someRestores, manyRestores = 3, 8
)

// diskless runs the lives of a cluster. What happens in them is in fates.go, the bucket is in
// provider.go, and the clients and the judge are in ledger.go.
type diskless struct {
	r        *run
	c        *cluster.Cluster
	rng      *rand.Rand
	names    cluster.Registry
	provider *provider
	ledger   *ledger

	voters, spares int
	lives          int
	brief          bool // each life ends before a base is finished
	archive        archive.Config

	links map[int]*link // of each member's newest process
	dead  []string      // addresses that stay in the name
}

func newDiskless(r *run) *diskless {
	rng := r.cfg.random(streamDiskless)
	d := &diskless{r: r, rng: rng, links: map[int]*link{}, voters: pick(rng, 1, 1, 3, 3, 3, 3, 3, 5), lives: 2 + rng.IntN(3), brief: rng.IntN(4) == 0,
		archive: archive.Config{RestoreEmpty: true, MaxLoss: time.Second * pick[time.Duration](rng, 2, 5, 5, 10),
			Retention: pick(rng, 0, time.Minute, time.Minute, 3*time.Minute)}}
	if d.voters > 1 {
		d.spares = pick(rng, 0, 0, 0, 1, 2)
	}
	if d.brief {
		d.lives = pick(rng, someRestores, manyRestores) + 2 + rng.IntN(2)
	}
	if rng.IntN(3) == 0 {
		d.archive.Cipher = maskCipher{}
	}
	p := &r.plan
	p.members = d.voters
	p.election = time.Second * pick[time.Duration](rng, 2, 3)
	p.request = 5 * time.Second
	p.remote = false
	p.rollout = false
	p.grows = false
	p.workloads = nil
	p.snapshot, p.delay = max(p.snapshot, 8<<10), min(p.delay, 10*time.Millisecond)
	d.provider, d.ledger = newProvider(r, d.brief), newLedger(r)
	return d
}

func (d *diskless) note(format string, args ...any) { d.r.log.add("nemesis", format, args...) }

func (d *diskless) within(limit time.Duration) time.Duration {
	return time.Duration(1 + d.rng.Int64N(int64(limit)))
}

func (d *diskless) alone() bool { return d.voters == 1 }

// inside runs all lives, inside the bubble.
func (d *diskless) inside() (err error) {
	d.c = cluster.New(d.voters)
	if d.r.c, d.c.Config = d.c, d.configure; !d.alone() {
		d.c.Registry = &d.names
	}
	d.note("%d lives, brief %v, %d spares, MaxLoss %v, retention %v, cipher %v, %v",
		d.lives, d.brief, d.spares, d.archive.MaxLoss, d.archive.Retention, d.archive.Cipher != nil, d.provider)
	defer func() {
		d.ledger.stopClients()
		d.kill(d.c.Up()...)
		d.c.Net.Heal()
		err = errors.Join(err, d.c.Close())
		pause(context.Background(), teardown)
		d.r.cover.add(countSeconds, int(time.Since(d.r.log.began).Seconds()))
	}()
	for life := 0; ; life++ {
		if err := d.begin(life); err != nil {
			return err
		}
		if life == d.lives {
			return errors.Join(d.awaitHealth(), d.ledger.writeOnce(d.c.DB(d.c.Up()[0])))
		}
		d.ledger.startClients()
		if err := d.live(); err != nil {
			return err
		}
		if err := d.end(); err != nil {
			return err
		}
	}
}

func (d *diskless) configure(i int, cfg *replkv.Config) {
	d.r.plan.configure(cfg)
	d.links[i] = d.provider.connect()
	cfg.Archive = d.archive
	if cfg.Archive.Bucket = d.links[i]; !d.alone() {
		cfg.ReplaceAfter = 3 * d.r.plan.election
	}
	d.r.observe(cfg)
	d.r.log.add(cfg.ID, "opens")
}

// begin starts the missing replicas with empty directories, and judges the first data that one of
// them serves.
func (d *diskless) begin(life int) error {
	d.note("life %d begins", life)
	streak := d.provider.lossesSinceBase()
	for len(d.c.Up()) < d.voters+d.spares {
		if err := d.deploy(); err != nil {
			return err
		}
		pause(context.Background(), d.within(time.Second))
	}
	if err := d.await("a member that serves", func() bool {
		return slices.ContainsFunc(d.c.Up(), func(i int) bool {
			return d.c.DB(i).Status().Health.State != replkv.Unavailable && d.ledger.audit(d.c.DB(i))
		})
	}); err != nil || life == 0 {
		return err
	}
	d.r.count(countRestored)
	d.r.cover.add(countBesideDead, min(len(d.dead), 1))
	if streak > manyRestores {
		d.r.count(countManyRestores)
	} else if streak > someRestores {
		d.r.count(countSomeRestores)
	}
	return nil
}

// deploy starts a replica with an empty directory. Only a single member keeps its name.
func (d *diskless) deploy() error {
	if d.alone() {
		d.c.At(0).FS = disk.NewMem()
		return d.start(0)
	}
	i := d.c.Add()
	for _, other := range d.c.Up() {
		d.c.Delay(i, other, d.within(d.r.plan.delay))
		d.c.Delay(other, i, d.within(d.r.plan.delay))
	}
	d.names.List(d.c.At(i).Addr, true)
	return d.start(i)
}

// start opens a member. A single one restores in Open, and is started again if its bucket has
// failed meanwhile.
func (d *diskless) start(i int) error {
	for {
		began := time.Now()
		err := d.c.Open(i)
		if err == nil {
			d.publish()
			return nil
		}
		if !d.alone() || !d.provider.failedSince(began) {
			return fmt.Errorf("%s does not start: %w", d.c.At(i).ID, err)
		}
		d.note("%s does not start: %v", d.c.At(i).ID, err)
		pause(context.Background(), membucket.Late)
	}
}

// kill ends processes at the same moment.
func (d *diskless) kill(members ...int) {
	for _, i := range members {
		d.links[i].cut()
	}
	for _, i := range members {
		d.c.Crash(i)
	}
	d.publish()
}

// publish tells the clients which members to call.
func (d *diskless) publish() {
	var serving []*replkv.DB
	for _, i := range d.c.Up() {
		serving = append(serving, d.c.DB(i))
	}
	d.ledger.route(serving)
}

// await returns at the first look at which done is true. The looks get rarer, because each costs
// CPU time.
func (d *diskless) await(what string, done func() bool) error {
	for began := time.Now(); !d.r.failed(); pause(context.Background(), d.within(100*time.Millisecond+time.Since(began)/100)) {
		if done() {
			return nil
		}
		if time.Since(began) > lifeLimit {
			return fmt.Errorf("waited %v in vain for %s:%s", lifeLimit, what, d.describe())
		}
		for _, i := range d.c.Up() {
			if err := d.c.DB(i).Err(); err != nil {
				return fmt.Errorf("%s has stopped: %w", d.c.At(i).ID, err)
			}
		}
	}
	return errors.New("the run ends at its first failure")
}

// awaitHealth returns at a moment at which every running member is healthy. The owner allows
// deletes if a verdict asks for that.
func (d *diskless) awaitHealth() error {
	return d.await("a healthy moment", func() bool {
		for _, i := range d.c.Up() {
			if h := d.c.DB(i).Status().Health; h.State != replkv.Healthy {
				if strings.Contains(h.String(), errRefused.Error()) {
					d.provider.refuseDeletes(false)
				}
				return false
			}
		}
		return true
	})
}

func (d *diskless) describe() string {
	var b strings.Builder
	for _, i := range d.c.Up() {
		s := d.c.DB(i).Status()
		fmt.Fprintf(&b, "\n\t%s, voters %v: %v", s.ID, votersOf(s), s.Health)
	}
	return b.String()
}
