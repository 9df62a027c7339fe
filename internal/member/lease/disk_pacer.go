package lease

import (
	"context"
	"math/bits"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// Pacer slows a member's writes with a TTL while the expiry of their class is behind. Ending a key
// costs more than writing it, so writers at full speed would make the delay grow without limit.
// Larger rounds would slow them too, but every other call would wait for those rounds.
//
// Each member learns all that it needs from the entries that it applies:
//
//   - A round with several leases exceeds ceiling only if the round before it has left leases that
//     were due. So the size of a round tells whether its class is behind.
//   - While a class is behind, it has a debt. The leases and keys that any member adds raise the
//     debt, and each round lowers it by half of its work. A renewal adds nothing, but only apply
//     can tell, so it waits like any other write.
//
// A write waits while the debt is too high, but never for long. If the waits are not enough, the
// leader falls back to larger rounds; see class.limit.
//
// The zero value is ready to use.
type Pacer struct {
	mu      sync.Mutex // protects the fields below, and those of each Turn
	classes [leasetable.Classes]pace
	turns   int // those that have not ended
	stopped bool
}

// These limits on the debt are in units of work, like ceiling. The limit for small writes leaves
// space for a large write of each member, so that a login does not wait behind a bulk load.
const (
	debtForLarge = maxWork
	debtForSmall = 12 * maxWork
	// maxDebt limits what small writes have to wait for after others have given up waiting.
	maxDebt = 16 * maxWork
)

// A write waits for at most maxPause, and for at most these parts of its TTL and of the time
// until its deadline.
const (
	maxPause      = time.Second
	ttlShare      = 10
	deadlineShare = 4
)

// A class counts as behind only while its rounds follow each other. The next one may take
// gapsOfSilence times as long as the latest, within these limits.
const (
	gapsOfSilence = 4
	minSilence    = 100 * time.Millisecond
	maxSilence    = 2 * time.Second
)

// pace is what a Pacer knows of one class.
type pace struct {
	behind  bool
	latest  time.Time   // when the latest round was applied
	silence *time.Timer // ends behind; nil until the class has been behind

	debt         uint64
	flying       uint64  // the work of the turns that have been admitted, and have not ended
	small, large []*Turn // those that wait, the oldest first
}

// Load is the most work that some operations can add to expiry. The zero value is empty.
type Load struct {
	classes  uint64 // has a bit for each class with work
	work     [leasetable.Classes]uint32
	shortest time.Duration
	large    bool // it has a transaction that loads keys in bulk
}

// Add adds an operation, which must be valid.
func (l *Load) Add(op *command.Op) {
	switch op.Kind {
	case command.Set, command.Add, command.Recreate:
		l.addKey(time.Duration(op.TTL) * time.Millisecond)
	case command.Txn:
		l.large = l.large || kvimpl.LoadsInBulk(op.Txn)
		for step := range command.Steps(op.Txn) {
			l.addKey(time.Duration(command.Millis(step.TTL)) * time.Millisecond)
		}
	}
}

func (l *Load) addKey(ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	if l.classes == 0 || ttl < l.shortest {
		l.shortest = ttl
	}
	class := leasetable.ClassOf(ttl)
	l.classes |= 1 << class
	l.work[class] += 2 // the lease and its key
}

// Turn is a write that a Pacer counts.
type Turn struct {
	pacer    *Pacer
	class    *pace
	work     uint64
	admitted bool
	ready    chan struct{} // closed on admission
}

// Await waits until a write may be committed. The caller must then end the turn, which may be nil.
// Await fails only if ctx or limit is done. If ctx has no deadline, that of limit applies.
func (p *Pacer) Await(ctx, limit context.Context, l *Load) (*Turn, error) {
	if l.classes == 0 {
		return nil, nil
	}
	t, admitted := p.join(l)
	if admitted {
		return t, nil
	}
	enough := time.NewTimer(pauseLimit(ctx, limit, l.shortest))
	defer enough.Stop()
	var err error
	select {
	case <-t.ready:
	case <-enough.C:
	case <-ctx.Done():
		err = kv.Ended(ctx)
	case <-limit.Done():
		err = context.Cause(limit)
	}
	p.mu.Lock()
	t.admitLocked()
	p.mu.Unlock()
	if err != nil {
		t.End()
		return nil, err
	}
	return t, nil
}

func pauseLimit(ctx, limit context.Context, ttl time.Duration) time.Duration {
	return min(maxPause, ttl/ttlShare, wait.TimeLeft(ctx, limit)/deadlineShare)
}

// join queues a write in the class to which it adds most, among those that are behind.
func (p *Pacer) join(l *Load) (_ *Turn, admitted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var class *pace
	var work uint64
	for rest := l.classes; rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(rest)
		if p.classes[i].behind && uint64(l.work[i]) > work {
			class = &p.classes[i]
			work = uint64(l.work[i])
		}
	}
	if class == nil {
		return nil, true
	}
	t := &Turn{pacer: p, class: class, work: work, ready: make(chan struct{})}
	p.turns++
	if l.large {
		class.large = append(class.large, t)
	} else {
		class.small = append(class.small, t)
	}
	class.admit()
	return t, t.admitted
}

func (t *Turn) admitLocked() {
	if !t.admitted {
		t.admitted = true
		t.class.flying += t.work
		close(t.ready)
	}
}

// End must be called once, when the write has a result or has been given up.
func (t *Turn) End() {
	if t == nil {
		return
	}
	t.pacer.mu.Lock()
	defer t.pacer.mu.Unlock()
	t.pacer.turns--
	t.class.flying -= t.work
	t.class.admit()
}

// admit lets all writes go for which there is space.
func (c *pace) admit() {
	c.small = c.admitFrom(c.small, debtForSmall)
	c.large = c.admitFrom(c.large, debtForLarge)
}

// admitFrom returns the rest of a queue. It also drops the turns that have stopped waiting.
func (c *pace) admitFrom(queue []*Turn, allowed uint64) []*Turn {
	for i, t := range queue {
		if c.behind && !t.admitted && c.debt+c.flying > allowed {
			return queue[i:]
		}
		t.admitLocked()
	}
	return nil
}

// added notes that apply has added leases or keys to a class.
func (p *Pacer) added(class leasetable.Class, work uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := &p.classes[class]; c.behind {
		c.debt = min(c.debt+work, maxDebt)
	}
}

// expired notes that apply has ended the leases of a round.
func (p *Pacer) expired(r leasetable.Round) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &p.classes[r.Class]
	defer c.admit()
	gap := min(time.Since(c.latest), maxSilence)
	c.latest = time.Now()
	work := r.Leases + r.Keys
	c.behind = r.Leases > 1 && work > maxWork && !p.stopped
	if !c.behind {
		c.debt = 0
		return
	}
	c.debt -= min(c.debt, work/2)
	silence := min(max(gapsOfSilence*gap, minSilence), maxSilence)
	if c.silence != nil {
		c.silence.Reset(silence)
		return
	}
	c.silence = time.AfterFunc(silence, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		c.release()
	})
}

func (c *pace) release() {
	c.behind = false
	c.admit()
}

// Stop lets all writes go, for good. It waits briefly for their results, so that a member that is
// shutting down does not refuse a write that it has held back.
func (p *Pacer) Stop(ctx context.Context) {
	p.mu.Lock()
	p.stopped = true
	for i := range p.classes {
		p.classes[i].release()
	}
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	for ctx.Err() == nil && !p.idle() {
		wait.Retry(ctx, nil)
	}
}

func (p *Pacer) idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.turns == 0
}
