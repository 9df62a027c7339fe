package lifecycle

import (
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

// shape is how the members find each other.
type shape string

const (
	single shape = "a single store"
	byList shape = "Peers"
	byName shape = "Join"
)

// settings describes a deployment. Scaling changes the first three fields.
type settings struct {
	shape          shape
	voters, spares int
	disks          bool // a directory outlasts a planned stop
	archive        archive.Config
	format         replkv.Format // the one to which the deployed release raises a cluster; 0 means this release
	autoUpgrade    bool
	shortLog       bool // a new member needs a snapshot, as in a large store
	sizedDisks     bool // the disks report their free space
	client         bool // a remote client writes, too
	writePause     time.Duration
	netDelay       time.Duration
	bucket         bucketSettings
}

// pods reports whether each new member has a new name, as in a Deployment of Kubernetes.
func (s *settings) pods() bool { return s.shape == byName && !s.disks }

func (s *settings) clustered() bool { return s.shape != single }

// Plan is what a seed decides before a life begins.
type Plan struct {
	seed uint64
	settings
	steps []step
}

// step has its own seed, so that leaving one out does not change the choices of the others.
type step struct {
	*kind
	seed uint64
}

// NewPlan returns the plan of a seed.
func NewPlan(seed uint64) *Plan {
	d := newDice(seed)
	p := &Plan{seed: seed, settings: newSettings(d)}
	var deeds, mixed []*kind
	for len(deeds) == 0 {
		deeds = p.some(d, deedKinds)
	}
	troubles, rate := p.some(d, troubleKinds), pick(d, 0, 1, 2, 2, 3)
	addTroubles := func() {
		for range min(rate, len(troubles)) {
			if d.percent(60) {
				mixed = append(mixed, pick(d, troubles...))
			}
		}
	}
	addTroubles()
	mixed = append(mixed, firstDeploy)
	length := 2 + d.intN(3)
	if !p.clustered() { // its steps take far less CPU time
		length *= 4
	}
	for range length {
		for _, k := range []*kind{healthCheck, quietTime} {
			if d.percent(50) {
				mixed = append(mixed, k)
			}
		}
		addTroubles()
		mixed = append(mixed, pick(d, deeds...))
	}
	for _, k := range mixed {
		p.steps = append(p.steps, step{k, d.Uint64()})
	}
	p.sizedDisks = slices.Contains(mixed, fullDisk)
	return p
}

// some returns about half of the kinds that fit, each as often as its weight. A life with few kinds of steps brings
// those together more often than one with all kinds.
func (p *Plan) some(d *dice, kinds []*kind) (chosen []*kind) {
	for _, k := range kinds {
		if k.fits(&p.settings) && d.percent(50) {
			chosen = append(chosen, slices.Repeat([]*kind{k}, k.weight)...)
		}
	}
	return chosen
}

func newSettings(d *dice) settings {
	s := settings{
		shape:       pick(d, single, single, single, byList, byList, byName, byName, byName),
		voters:      1,
		disks:       d.percent(35),
		format:      pick[replkv.Format](d, 0, 0, 0, 0, 5, 5, 5),
		autoUpgrade: d.percent(30),
		shortLog:    d.percent(50),
		client:      d.percent(30),
		writePause:  pick(d, 500*ms, second, 3*second, 10*second, minute),
		netDelay:    pick(d, ms/4, ms, 10*ms),
		archive: archive.Config{
			MaxLoss:   pick(d, 2*second, 5*second, 5*second, 10*second),
			Retention: pick(d, 7*day, 7*day, time.Hour, 2*minute),
		},
		bucket: bucketSettings{
			roundTrip: pick(d, 5*ms, 30*ms, 30*ms, 100*ms, 300*ms),
			baseTime:  pick(d, 0, 0, second, second, 8*second, minute),
			unsorted:  d.percent(30),
		},
	}
	s.archive.RestoreEmpty = !s.disks || d.percent(50)
	if d.percent(25) {
		s.archive.Cipher = maskCipher{}
	}
	if s.clustered() {
		s.voters = pick(d, 3, 3, 3, 3, 3, 3, 3, 5)
		s.spares = pick(d, 0, 0, 0, 1)
	}
	return s
}

// Len returns the number of steps.
func (p *Plan) Len() int { return len(p.steps) }

// String returns the settings.
func (p *Plan) String() string {
	return fmt.Sprintf("%s, %d voters, %d spares, disks %v, RestoreEmpty %v, MaxLoss %v, retention %v, cipher %v, format %d, "+
		"AutoUpgrade %v, short log %v, client %v, a write each %v, network %v, %v",
		p.shape, p.voters, p.spares, p.disks, p.archive.RestoreEmpty, p.archive.MaxLoss, p.archive.Retention, p.archive.Cipher != nil, p.format,
		p.autoUpgrade, p.shortLog, p.client, p.writePause, p.netDelay, p.bucket)
}

// Shrink leaves out one step after another, from the one that has failed back to the first. A step stays out if failsAlike
// reports that the life fails without it as it did before.
func (p *Plan) Shrink(f *Failure, failsAlike func(steps []int) bool) {
	var steps []int
	for i := range min(f.Step+1, len(p.steps)) {
		steps = append(steps, i)
	}
	for i := len(steps) - 1; i >= 0; i-- {
		fewer := slices.Delete(slices.Clone(steps), i, i+1)
		if p.steps[steps[i]].kind != firstDeploy && failsAlike(fewer) {
			steps = fewer
		}
	}
}
