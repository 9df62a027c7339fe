package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tests/sim/workload"
)

// plan contains a run's parameters, which are determined by the seed.
type plan struct {
	members   int
	profile   profile
	election  time.Duration
	request   time.Duration // RequestTimeout
	snapshot  int64         // SnapshotLogBytes
	trailing  int64         // TrailingLogBytes
	entries   uint64        // number of entries kept in the log after a snapshot; 0 means the default
	history   time.Duration // HistoryAge; negative means that the entire history is kept
	sync      time.Duration // how long a sync of the log takes
	delay     time.Duration // maximum one-way delay of the network
	pause     time.Duration // maximum pause between a client's operations
	remote    bool          // half of the clients are remote
	resets    bool          // a proxy resets their calls
	rollout   bool          // the cluster begins with the old release and is upgraded
	newFormat bool          // the old release does not know the newest format
	grows     bool          // the cluster begins with one member
	late      bool          // every member is late at times
	workloads []string
}

// random returns a source of random numbers for one purpose.
func (c Config) random(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(c.Seed, stream)) }

// Each purpose has its own stream of random numbers, so that taking an extra number for one purpose
// does not affect the others.
const (
	streamPlan = iota
	streamNemesis
	streamNetwork
	_ // package workload uses this one, and those from 1000 on
	streamDuplicates
	streamRollout
	streamSiege
	streamRot
	streamOperator
	streamLookUps
	streamOrdeal
	streamLifetimes
	streamOrchestrator
	streamSteps
	_ // these three are free
	_
	_
	streamLayers
	streamResets
	streamPeaks
	streamNewFormat
)

func newPlan(cfg Config) (plan, error) {
	rng := cfg.random(streamPlan)
	p := plan{
		members:  pick(rng, 3, 3, 3, 3, 5),
		election: time.Millisecond * pick[time.Duration](rng, 500, 1000, 1000, 2000, 2000),
		request:  time.Second * pick[time.Duration](rng, 2, 5, 10),
		snapshot: pick[int64](rng, 2<<10, 8<<10, 16<<10, 32<<10, 64<<20),
		trailing: pick[int64](rng, 1, 1<<10, 8<<10, 32<<10),
		delay:    time.Millisecond * pick[time.Duration](rng, 1, 10, 10, 40),
		pause:    time.Millisecond * pick[time.Duration](rng, 200, 500, 1000),
		history:  -1,
		sync:     time.Millisecond * pick[time.Duration](rng, 0, 1, 5, 20),
	}
	if rng.IntN(5) == 0 {
		p.history = time.Duration(1+rng.IntN(10)) * time.Second
	}
	p.profile = profiles[rng.IntN(len(profiles))]
	if cfg.Profile == ProfileReplicas || cfg.Profile == ProfileOrchestrator || cfg.Profile == ProfileLifecycle {
		p.profile = profile{name: cfg.Profile}
	} else if cfg.Profile != "" {
		var ok bool
		if p.profile, ok = profileOf(cfg.Profile); !ok {
			return p, fmt.Errorf("sim: there is no profile %q", cfg.Profile)
		}
	}
	p.remote = rng.IntN(3) == 0
	for _, name := range workload.Names() {
		if rng.IntN(2) == 0 {
			p.workloads = append(p.workloads, name)
		}
	}
	if len(p.workloads) < 2 {
		p.workloads = []string{"register", "watch"}
	}
	if !slices.ContainsFunc(p.workloads, func(name string) bool { return name != "lock" && name != "watch" }) {
		p.workloads = append(p.workloads, "register") // those two make too few calls that count towards the least load
	}
	if p.history >= 0 && !slices.Contains(p.workloads, "watch") {
		p.workloads = append(p.workloads, "watch") // once history is compacted, only watches know what was committed
	}
	// Keep at least 32 entries. With very few, a bug in raft can make a follower refuse the leader's
	// appends over and over, because they begin before its own log (docs/internals/dependencies.md).
	if rng.IntN(2) == 0 && p.snapshot <= 8<<10 {
		p.entries = 32 + rng.Uint64N(16)
	}
	p.rollout = rng.IntN(3) == 0
	p.newFormat = cfg.random(streamNewFormat).IntN(2) == 0
	p.grows = rng.IntN(4) == 0
	p.late = rng.IntN(3) == 0
	layers := cfg.random(streamLayers)
	p.resets = layers.IntN(3) > 0
	for _, name := range workload.Layers() {
		if layers.IntN(3) == 0 {
			p.workloads = append([]string{name}, p.workloads...)
		}
	}
	return p, nil
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (p *plan) String() string {
	return fmt.Sprintf("%d members, faults %q, election %v, snapshot after %d bytes, trailing %d bytes and %d entries, history %v, delay <%v, sync %v, pause <%v, remote clients %v, resets %v, rollout %v (new format %v), grows %v, late %v, workloads %v",
		p.members, p.profile.name, p.election, p.snapshot, p.trailing, p.entries, p.history, p.delay, p.sync, p.pause, p.remote, p.remote && p.resets, p.rollout, p.newFormat, p.grows, p.late, p.workloads)
}

// configure sets the parameters that all members have in common.
func (p *plan) configure(cfg *replkv.Config) {
	cfg.ElectionTimeout, cfg.RequestTimeout, cfg.HistoryAge = p.election, p.request, p.history
	cfg.SnapshotLogBytes, cfg.TrailingLogBytes = p.snapshot, p.trailing
	cfg.CacheBytes = 4 << 20
}

// slowestSync is the longest time that a crawling disk takes for a sync.
func (p *plan) slowestSync() time.Duration { return min(6*p.election, 4500*time.Millisecond) }
