package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
)

// oldFormat is the format in which a rollout begins.
const oldFormat = command.NewestFormat - 1

// rollout upgrades a cluster while the nemesis causes its faults. It restarts members with the new
// release, rolls some back, and tries to raise the format, also too early.
//
// With plan.newFormat, the old release does not know the newest format, so only Upgrade raises it.
// Otherwise both releases know it, and the new one raises it by itself.
type rollout struct {
	n   *nemesis
	rng *rand.Rand

	old      map[int]bool // which members will be old at their next start
	tried    bool         // the cluster may have a format that the old release does not know
	finished bool
	calls    sync.WaitGroup
}

// startsOld reports whether member i starts with the old release. All initial members do at first, and
// half of the members that join.
func (o *rollout) startsOld(i int) bool {
	if !o.n.r.plan.rollout || o.finished {
		return false
	}
	if _, known := o.old[i]; !known {
		o.old[i] = i < o.n.c.Bootstrapped || o.rng.IntN(2) == 0
	}
	return o.old[i]
}

// disguise makes a member appear as the old or the new release.
func (o *rollout) disguise(e *hook.Edges, old bool) {
	switch p := o.n.r.plan; {
	case old && p.newFormat:
		e.NewestFormat = oldFormat
	case old, p.rollout && p.newFormat:
		e.ServedFormat = oldFormat
	}
}

// schedule plans the next step.
func (o *rollout) schedule() {
	if o.n.r.plan.rollout && !o.finished {
		at := time.Now().Add(time.Duration(200+o.rng.IntN(3000)) * time.Millisecond)
		o.n.pending = append(o.n.pending, undo{at, "", o.step})
	}
}

func (o *rollout) step() {
	defer o.schedule()
	o.check()
	up := o.n.healthy()
	if len(up) == 0 || o.finished {
		return
	}
	old := slices.DeleteFunc(slices.Clone(up), func(i int) bool { return !o.n.members[i].life.old })
	switch i := pick(o.rng, up...); {
	case !o.tried && !o.old[i] && o.rng.IntN(3) == 0:
		o.restart(i, true)
		o.n.r.count(countRolledBack)
	case len(old) > 0 && (o.old[i] || o.rng.IntN(3) > 0):
		o.restart(pick(o.rng, old...), false)
	case !o.n.members[i].life.old:
		o.raise(i)
	}
}

// restart kills a member and starts it with the old or the new release.
func (o *rollout) restart(i int, old bool) {
	o.n.note("%s restarts, with the old release: %v", o.n.name(i), old)
	o.old[i] = old
	o.n.crashNow(i)
	o.n.open(i)
}

// raise tries to raise the format through member i.
func (o *rollout) raise(i int) {
	r, db := o.n.r, o.n.c.DB(i)
	o.tried = r.plan.newFormat
	o.calls.Go(func() {
		before := db.Status().Format
		err := db.Upgrade(context.Background())
		r.log.add("nemesis", "upgrade: %v", err)
		switch {
		case err != nil:
			r.count(countNotRaised)
		case before <= oldFormat:
			r.count(countRaised)
		}
	})
}

// check fails the run if an old member has applied a format that it does not know.
func (o *rollout) check() {
	for _, i := range o.n.c.Up() {
		if format := o.n.c.DB(i).Status().Format; o.n.r.plan.newFormat && format > oldFormat && o.n.members[i].life.old {
			o.n.r.fail("%s runs the old release in a cluster of format %d", o.n.c.Members[i].ID, format)
		}
	}
}

// end stops the steps. From then on, members start with the new release.
func (o *rollout) end() {
	o.finished = true
	o.calls.Wait()
}

// complete upgrades the rest of a cluster whose faults have ended. Every cluster must then reach
// the newest format, unless that needs Upgrade, and the cluster lists a member that never ran.
func (o *rollout) complete(ctx context.Context) error {
	o.check()
	c := o.n.c
	for _, i := range c.Up() {
		if o.n.members[i].life.old {
			o.restart(i, false)
		}
	}
	if err := o.n.ready(); err != nil {
		return err
	}
	if !o.n.r.plan.newFormat {
		if format := c.DB(c.Up()[0]).Status().Format; format != command.NewestFormat {
			return fmt.Errorf("a cluster of the new release is ready in format %d", format)
		}
		return nil
	}
	if len(o.n.table()) > len(c.Up()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	if err := c.DB(c.Up()[0]).Upgrade(ctx); err != nil {
		return fmt.Errorf("raise the format of a healthy cluster: %w", err)
	}
	return nil
}
