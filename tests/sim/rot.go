package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// rotKeys is the number of keys that are written before the damage, and read throughout.
const rotKeys = 8

func rotKey(k int) string { return fmt.Sprint("rot/", k) }

// rot damages one or two running voters silently, in half of the runs. One scrub must find the
// damage unless it is harmless, and the member must repair itself, even if it crashes meanwhile. No
// member may return wrong data, except a changed value before the scrub.
func (n *nemesis) rot() error {
	n.rng = n.r.cfg.random(streamRot)
	voters := n.lineUp()
	if n.rng.IntN(2) == 0 || len(voters) < 3 || len(voters) < n.voters() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if n.rng.IntN(2) == 0 {
		return n.rotTwo(ctx, voters)
	}
	return n.rotOne(ctx, voters[0], n.rng.IntN(2) == 0)
}

// rotOne damages member i. If a value is changed, the others must outvote that member.
func (n *nemesis) rotOne(ctx context.Context, i int, planted bool) error {
	if planted {
		if err := n.awaitAgreement(ctx); err != nil {
			return err
		}
	}
	repairs := n.c.DB(i).Status().Repair.Repairs
	if err := n.damage(ctx, i, planted); err != nil {
		return fmt.Errorf("damage %s: %w", n.name(i), err)
	}
	err := n.c.DB(i).Scrub(ctx)
	n.note("the scrub of %s returns: %v", n.name(i), err)
	if !errors.Is(err, replkv.ErrCorrupt) && (err != nil || planted) {
		return fmt.Errorf("the scrub of a damaged member returned %v", err)
	} else if err != nil {
		n.r.count(countRotFound)
	}
	repair := n.c.DB(i).Status().Repair
	if planted && repair.Refusal == nil && !repair.Running && repair.Repairs == repairs {
		return fmt.Errorf("%s was not outvoted: %w", n.name(i), err)
	}
	defer n.readRotKeys(ctx)()
	if n.rng.IntN(2) == 0 {
		pause(ctx, time.Duration(n.rng.Int64N(int64(2*n.r.plan.election))))
		n.note("%s crashes", n.name(i))
		n.crashNow(i)
		if err := n.start(i); err != nil {
			return fmt.Errorf("open a member with damage: %w", err)
		}
	}
	return n.repaired(ctx, i)
}

// rotTwo damages two voters at once, in half of the cases while a third is down. Once all are up,
// they must all become well and right. A value changes only among five voters, because two faults
// among three can leave no majority.
func (n *nemesis) rotTwo(ctx context.Context, voters []int) error {
	n.r.count(countRotTwo)
	victims := voters[:2]
	third := voters[2]
	planted := len(voters) >= 5 && n.rng.IntN(2) == 0
	if planted {
		if err := n.awaitAgreement(ctx); err != nil {
			return err
		}
	}
	for k, i := range victims {
		if err := n.damage(ctx, i, planted && k == 1); err != nil {
			return fmt.Errorf("damage %s: %w", n.name(i), err)
		}
	}
	down := n.rng.IntN(2) == 0
	if down {
		n.note("%s crashes", n.name(third))
		n.crashNow(third)
	}
	if !planted {
		defer n.readRotKeys(ctx)()
	}
	for k, err := range wait.All(victims, func(i int) error { return n.c.DB(i).Scrub(ctx) }) {
		if n.note("the scrub of %s returns: %v", n.name(victims[k]), err); err != nil && !errors.Is(err, replkv.ErrCorrupt) {
			return fmt.Errorf("the scrub of a damaged member returned %w", err)
		}
	}
	if down {
		pause(ctx, time.Duration(n.rng.Int64N(int64(40*n.r.plan.election))))
		if err := n.start(third); err != nil {
			return err
		}
	}
	for slices.ContainsFunc(n.c.Up(), func(i int) bool { s := n.c.DB(i).Status(); return ailing(&s) || s.Comparison.Difference != nil }) {
		if pause(ctx, n.r.plan.election); ctx.Err() != nil {
			break // repaired says which member is not well
		}
	}
	for _, i := range voters {
		if err := n.repaired(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// awaitAgreement waits until each member has compared its data with that of all others. Until then,
// a changed value may cause a dispute, in which its member keeps serving: after a fault, a voter
// may not be connected yet, or may be a copy of another, and then it cannot help to outvote
// (docs/internals/integrity.md#who-is-right).
func (n *nemesis) awaitAgreement(ctx context.Context) error {
	for _, i := range n.c.Up() {
		db := n.c.DB(i)
		for {
			err := db.Scrub(ctx)
			unknown := db.Status().Comparison.Unknown
			if err != nil {
				return fmt.Errorf("the scrub of %s before the damage: %w (not compared: %q)", n.name(i), err, unknown)
			}
			if unknown == "" {
				break
			}
			pause(ctx, n.r.plan.election)
		}
	}
	return nil
}

func ailing(s *replkv.Status) bool {
	return s.Scrub.Damage != nil || s.Repair.Refusal != nil || s.Repair.Running
}

// damage either changes a value on member i and keeps the checksums valid, or flips some bits in
// its tables and value files.
func (n *nemesis) damage(ctx context.Context, i int, planted bool) error {
	db, fs := n.c.DB(i), n.c.Members[i].FS
	for k := range rotKeys {
		if _, err := db.Set(ctx, rotKey(k), cluster.ValueOf(rotKey(k))); err != nil {
			return err
		}
	}
	if _, err := db.Backup(ctx, io.Discard); err != nil { // writes the state to its files
		return err
	}
	if planted {
		n.note("a value changes on %s", n.name(i))
		n.r.count(countPlanted)
		n.c.Planted = true
		return hook.Inspect(db).Plant(rotKey(n.rng.IntN(rotKeys)), "wrong")
	}
	pause(ctx, time.Second) // until compactions have ended
	names := slices.DeleteFunc(cluster.Files(fs, "data/state"), func(name string) bool { return path.Ext(name) != ".sst" && path.Ext(name) != ".blob" })
	if len(names) == 0 {
		return errors.New("the state has no tables")
	}
	n.r.count(countRotted)
	for range 1 + n.rng.IntN(3) {
		name := pick(n.rng, names...)
		bit := n.rng.Int64N(8 * int64(size(fs, name)))
		n.note("bit %d flips in %s of %s", bit, name, n.name(i))
		if err := cluster.Flip(fs, name, bit); err != nil {
			return err
		}
	}
	return nil
}

// readRotKeys keeps reading from each member's own state until stop is called.
func (n *nemesis) readRotKeys(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, i := range n.c.Up() {
		wg.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, n.r.plan.election/4) {
				_ = n.checkRotKeys(ctx, i, replkv.Local()) // the member may be down, behind, or under repair
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// checkRotKeys fails the run if member i returns a wrong value.
func (n *nemesis) checkRotKeys(ctx context.Context, i int, opts ...replkv.GetOption) error {
	for k := range rotKeys {
		item, err := n.c.DB(i).Get(ctx, rotKey(k), opts...)
		if err != nil {
			return err
		}
		if !slices.Equal(item.Value, cluster.ValueOf(rotKey(k))) {
			n.r.fail("after the scrub, %s returns %.20q for %s", n.c.At(i).ID, item.Value, item.Key)
		}
	}
	return nil
}

// repaired waits until member i knows of no damage, and checks that it is right.
func (n *nemesis) repaired(ctx context.Context, i int) error {
	db := n.c.DB(i)
	for s := db.Status(); ailing(&s); s = db.Status() {
		if pause(ctx, n.r.plan.election/4); ctx.Err() != nil || s.Err != nil {
			return fmt.Errorf("%s was not repaired: %v; %+v", s.ID, s.Health, s.Repair)
		}
	}
	if err := errors.Join(n.c.Ready(), db.Scrub(ctx), n.checkRotKeys(ctx, i)); err != nil {
		return fmt.Errorf("after the repair of %s: %w", n.name(i), err)
	}
	n.note("%s is intact", n.name(i))
	return nil
}
