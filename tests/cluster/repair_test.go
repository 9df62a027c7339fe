package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

const coldKeys = 60

func coldKey(i int) string { return fmt.Sprintf("cold/%03d", i) }

// seasoned returns a cluster whose members have tables, value files and several log files, and
// whose logs no longer begin with the first entry.
func seasoned(t *testing.T, n int, opts ...Option) *Cluster {
	c := assemble(t, n, append(opts, WithConfig(func(_ int, cfg *replkv.Config) { cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 16<<10, 24<<10 }))...)
	edges := c.in.Edges
	c.in.Edges = func(i int, e *hook.Edges) {
		edges(i, e)
		e.SmallPieces, e.TrailingLogs = true, 8
	}
	if err := c.in.Start(); err != nil {
		t.Fatal(err)
	}
	for i := range coldKeys {
		if _, err := c.DB(0).Set(t.Context(), coldKey(i), cluster.ValueOf(coldKey(i))); err != nil {
			t.Fatal(err)
		}
	}
	c.Quiesce()
	for i := range n {
		c.flush(i)
	}
	c.Quiesce()
	return c
}

// flush writes a member's state to its files.
func (c *Cluster) flush(i int) {
	c.t.Helper()
	if _, err := c.DB(i).Backup(c.t.Context(), io.Discard); err != nil {
		c.t.Fatal(err)
	}
}

// filesLike returns the member's files whose paths match a pattern.
func (c *Cluster) filesLike(i int, pattern string) []string {
	return slices.DeleteFunc(cluster.Files(c.in.At(i).FS, "data"), func(name string) bool {
		ok, _ := path.Match("data/"+pattern, name)
		return !ok
	})
}

// damage flips an early bit in each file that matches a pattern.
func (c *Cluster) damage(i int, pattern string) {
	c.t.Helper()
	synctest.Wait()
	names := c.filesLike(i, pattern)
	if len(names) == 0 {
		c.t.Fatalf("no file of member %d matches %s", i, pattern)
	}
	for _, name := range names {
		if err := cluster.Flip(c.in.At(i).FS, name, 20*8); err != nil {
			c.t.Fatal(err)
		}
	}
}

// wantRepaired waits until a member has been repaired and all are healthy, and checks its files and
// data.
func (c *Cluster) wantRepaired(i int) {
	c.t.Helper()
	c.wait("a repair", func() bool { return c.DB(i).Status().Repair.Repairs > 0 })
	c.wantIntact(i)
}

func (c *Cluster) wantIntact(i int) {
	c.t.Helper()
	c.wait("the damage to end", func() bool { s := c.DB(i).Status(); return s.Scrub.Damage == nil && s.Repair.Refusal == nil })
	if err := c.DB(i).Scrub(c.t.Context()); err != nil {
		c.t.Fatalf("after the repair: %v", err)
	}
	c.wantCold(i)
	if len(c.in.Up()) == c.Len() {
		c.wait("all members to be healthy", func() bool {
			return !slices.ContainsFunc(c.in.Up(), func(j int) bool { return c.DB(j).Status().Health.State != replkv.Healthy })
		})
	}
}

func (c *Cluster) wantCold(i int) {
	c.t.Helper()
	for k := range coldKeys {
		if item, err := c.DB(i).Get(c.t.Context(), coldKey(k)); err != nil || !bytes.Equal(item.Value, cluster.ValueOf(coldKey(k))) {
			c.t.Fatalf("member %d, %s: %d bytes, %v", i, coldKey(k), len(item.Value), err)
		}
	}
}

// load writes and reads through all members until the returned function is called. Only calls
// through the victim may fail, and none may return a wrong value.
func (c *Cluster) load(victim int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, i := range c.in.Up() {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("hot/%d/%d", i, n%20)
				_, err := c.DB(i).Set(ctx, key, cluster.ValueOf(key))
				for _, key := range []string{key, coldKey(n % coldKeys)} {
					var item replkv.Item
					if err == nil {
						item, err = c.DB(i).Get(ctx, key)
					}
					if err == nil && !bytes.Equal(item.Value, cluster.ValueOf(key)) || errors.Is(err, replkv.ErrNotFound) {
						c.t.Errorf("member %d serves a wrong value of %s (%v)", i, key, err)
					}
				}
				if err != nil && i != victim && ctx.Err() == nil {
					c.t.Errorf("a call through member %d has failed: %v", i, err)
				}
				<-time.After(40 * time.Millisecond)
			}
		})
	}
	return sync.OnceFunc(func() { cancel(); wg.Wait() })
}

const (
	tables    = "state/db-*/*.sst"
	values    = "state/db-*/*.blob"
	manifests = "state/db-*/MANIFEST-*"
	logs      = "log/0*.log"
)

var damageKinds = map[string]string{"tables": tables, "values": values, "manifest": manifests, "options": "state/db-*/OPTIONS-*", "log": logs}

// TestScrubRepairs checks that one scrub finds each kind of damage, and that the same DB is well
// afterwards.
func TestScrubRepairs(t *testing.T) {
	sweep.Heavy(t)
	for kind, pattern := range damageKinds {
		for role, offset := range map[string]int{"leader": 0, "follower": 1} {
			t.Run(kind+"/"+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := seasoned(t, 3)
					victim := (c.Leader() + offset) % 3
					c.damage(victim, pattern)
					if err := c.DB(victim).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
						t.Fatalf("Scrub: %v, want ErrCorrupt", err)
					}
					stop := c.load(-1)
					defer stop()
					c.wantRepaired(victim)
					if pattern != logs && c.Leader() == victim {
						t.Error("the damaged member has kept the leadership")
					}
					if s := c.DB(victim).Status(); len(s.Repair.Kept) > 0 || !s.MayVote {
						t.Errorf("kept %v, may vote: %v", s.Repair.Kept, s.MayVote)
					}
					stop()
					c.Crash(victim)
					c.Restart(victim)
					c.wantIntact(victim)
					if n := c.DB(victim).Status().Repair.Repairs; n > 0 {
						t.Errorf("%d more repairs after a restart", n)
					}
				})
			})
		}
	}
}

// TestCallsOutlastDamage checks that a read or a write that meets damage succeeds, without a scrub.
func TestCallsOutlastDamage(t *testing.T) {
	sweep.Heavy(t)
	for name, call := range map[string]func(context.Context, *replkv.DB) error{
		"get": func(ctx context.Context, db *replkv.DB) error { _, err := db.Get(ctx, coldKey(0)); return err },
		"scan": func(ctx context.Context, db *replkv.DB) error {
			for _, err := range db.Scan(ctx, replkv.All()) {
				if err != nil {
					return err
				}
			}
			return nil
		},
		"apply": func(ctx context.Context, db *replkv.DB) error {
			for k := range coldKeys {
				key := coldKey(k)
				if _, err := db.Txn(ctx, replkv.Txn{Then: []replkv.Op{replkv.GetOp(replkv.Key(key)), replkv.SetOp(key, cluster.ValueOf(key))}}); err != nil {
					return err
				}
			}
			return nil
		},
	} {
		for role, offset := range map[string]int{"leader": 0, "follower": 1} {
			t.Run(name+"/"+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := seasoned(t, 3)
					victim := (c.Leader() + 1) % 3
					c.Stop(victim) // so that its caches are empty
					c.Restart(victim)
					c.WaitReady()
					if offset == 0 {
						c.Lead(victim)
					}
					c.damage(victim, values)
					if err := call(t.Context(), c.DB(victim)); err != nil {
						t.Fatal(err)
					}
					c.wantRepaired(victim)
				})
			})
		}
	}
}

// TestOpenRepairs damages a stopped member. Unless it loses entries that its state lacks, it must
// make up the quorum.
func TestOpenRepairs(t *testing.T) {
	sweep.Heavy(t)
	for kind, damage := range map[string]func(c *Cluster, victim int){
		"tables":    func(c *Cluster, victim int) { c.damage(victim, tables) },
		"manifest":  func(c *Cluster, victim int) { c.damage(victim, manifests) },
		"current":   func(c *Cluster, victim int) { cluster.Flip(c.in.At(victim).FS, "data/state/CURRENT", 0) },
		"no table":  func(c *Cluster, victim int) { c.in.At(victim).FS.Remove(c.filesLike(victim, tables)[0]) },
		"no values": func(c *Cluster, victim int) { c.in.At(victim).FS.Remove(c.filesLike(victim, values)[0]) },
		"no state":  func(c *Cluster, victim int) { c.in.At(victim).FS.RemoveAll("data/state") },
		"old log":   func(c *Cluster, victim int) { c.damage(victim, logs) },
		"log":       func(c *Cluster, victim int) { c.flipInLog(victim, "hidden", true) },
		"both":      func(c *Cluster, victim int) { c.flipInLog(victim, "hidden", true); c.damage(victim, manifests) },
	} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := seasoned(t, 3)
				leader := c.Leader()
				victim, other := (leader+1)%3, (leader+2)%3
				term := c.DB(victim).Status().Term
				lostLog := kind == "log" || kind == "both"
				if lostLog {
					c.crashAheadOfState(victim)
				} else {
					c.Stop(victim)
				}
				damage(c, victim)
				c.Crash(leader)
				c.Restart(victim)
				s := c.DB(victim).Status()
				if s.Term < term || s.MayVote == lostLog {
					t.Fatalf("term %d, was %d; may vote: %v", s.Term, term, s.MayVote)
				}
				if lostLog {
					if len(c.filesLike(victim, "damaged-log-*/*")) == 0 {
						t.Error("the damaged log is gone before the member has caught up")
					}
					c.Crash(victim)
					c.Restart(victim)
					if c.DB(victim).Status().MayVote {
						t.Error("the member may vote after a restart")
					}
					c.Restart(leader)
				}
				if _, err := c.DB(other).Set(t.Context(), "after", nil); err != nil {
					t.Fatal(err)
				}
				c.DB(victim).Scrub(t.Context()) // in case Open has not read the damaged part
				c.wantIntact(victim)
				c.wait("the damaged log to be deleted", func() bool { return len(c.filesLike(victim, "damaged-log-*/*")) == 0 })
			})
		})
	}
}

// TestColdDamageKeepsQuorum replaces a dead member while the leader has damage that only the new
// member's catching up reveals.
func TestColdDamageKeepsQuorum(t *testing.T) {
	sweep.Heavy(t)
	for kind, pattern := range map[string]string{"values": values, "log": logs} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := seasoned(t, 3)
				leader := c.Leader()
				dead := (leader + 1) % 3
				c.Crash(dead)
				c.damage(leader, pattern)
				stop := c.load(leader)
				defer stop()
				c.Remove(leader, dead)
				fresh := c.Join()
				c.WaitReady()
				c.wantCold(fresh)
				c.DB(leader).Scrub(t.Context())
				c.wantIntact(leader)
			})
		})
	}
}

// TestNoIntactPeer checks that members whose peers are damaged too change nothing, and keep
// serving.
func TestNoIntactPeer(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		var damaged [][]string
		for i := range 3 {
			c.damage(i, values)
			damaged = append(damaged, c.filesLike(i, values))
		}
		c.DB(0).Scrub(t.Context())
		<-time.After(40 * electionTimeout)
		for i := range 3 {
			if _, err := c.DB(i).Set(t.Context(), "new", nil); err != nil {
				t.Fatal(err)
			}
			if _, err := c.DB(i).Get(t.Context(), "new"); err != nil {
				t.Fatal(err)
			}
			s := c.DB(i).Status()
			if s.Health.State != replkv.Degraded || s.Repair.Repairs > 0 || s.Repair.Err == nil {
				t.Errorf("member %d: %v, %+v", i, s.Health, s.Repair)
			}
		}
		for _, name := range damaged[1] { // the operator puts the files of one member right
			if err := cluster.Flip(c.in.At(1).FS, name, 20*8); err != nil {
				t.Fatal(err)
			}
		}
		c.DB(1).Scrub(t.Context())
		c.wait("both others to be repaired, one at a time", func() bool {
			a, b := c.DB(0).Status().Repair, c.DB(2).Status().Repair
			return a.Repairs > 0 && b.Repairs > 0
		})
		c.wantIntact(0)
		c.wantIntact(2)
	})
}

// TestOneRepairAtATime slows the sources down, so that two repairs would overlap.
func TestOneRepairAtATime(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 5)
		for i := range 5 {
			for j := range 5 {
				c.Delay(i, j, 20*time.Millisecond)
			}
		}
		var wg sync.WaitGroup
		for i := range 2 {
			c.damage(i, values)
		}
		for i := range 2 {
			wg.Go(func() { c.DB(i).Scrub(t.Context()) })
		}
		wg.Wait()
		var apart time.Time
		c.watch("two repairs", func() bool {
			a, b := c.DB(0).Status().Repair, c.DB(1).Status().Repair
			if apart.IsZero() || !a.Running || !b.Running {
				apart = time.Now()
			}
			if time.Since(apart) > 50*time.Millisecond { // both may ask for the turn during one round trip
				t.Fatal("two members are being repaired")
			}
			return a.Repairs > 0 && b.Repairs > 0
		})
	})
}

// TestCrashDuringRepair cuts the power at one point of a repair after another.
func TestCrashDuringRepair(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var c *Cluster
		var mu sync.Mutex
		var disks []*disk.Mem
		victim := -1
		c = seasoned(t, 3, func(c *Cluster) {
			c.wrap = func(i int, fs disk.FS) disk.FS {
				return afterRenames{fs, func(old, name string) {
					mu.Lock()
					defer mu.Unlock()
					if i == victim {
						disks = append(disks, crashInRename(t, fs.(*disk.Mem), uint64(len(disks)), old, name))
					}
				}}
			}
		})
		c.in.Planted = true
		v := (c.Leader() + 1) % 3
		c.plant(v, coldKey(7))
		c.flush(v)
		mu.Lock()
		victim = v
		mu.Unlock()
		c.DB(v).Scrub(t.Context())
		c.wait("a repair", func() bool { return c.DB(v).Status().Repair.Repairs > 0 })
		c.Crash(v)
		mu.Lock()
		victim = -1
		mu.Unlock()
		if len(disks) < 6 {
			t.Fatalf("only %d crash points", len(disks))
		}
		// The cluster accepts only one future of a directory, so each disk runs alone, and the last
		// one for good.
		c.Partition([]int{(v + 1) % 3, (v + 2) % 3})
		refused := false
		for n, fs := range disks {
			c.in.At(v).FS = fs
			c.Restart(v)
			ctx, cancel := context.WithTimeout(t.Context(), electionTimeout)
			item, err := c.DB(v).Get(ctx, coldKey(7), replkv.Local())
			cancel()
			right := err == nil && bytes.Equal(item.Value, cluster.ValueOf(coldKey(7)))
			if refused = refused || errors.Is(err, replkv.ErrCorrupt); refused && !right && !errors.Is(err, replkv.ErrCorrupt) {
				t.Errorf("crash %d: the wrong value is served after the verdict (%v)", n, err)
			}
			if right && len(cluster.Kept(fs)) != 1 {
				t.Errorf("crash %d: the state was replaced, but %v is kept", n, cluster.Kept(fs))
			}
			c.Crash(v)
		}
		if !refused {
			t.Error("no crash came between the verdict and the repair")
		}
		c.Heal()
		c.Restart(v)
		c.wantIntact(v)
	})
}

// afterRenames calls a function after each rename.
type afterRenames struct {
	disk.FS
	call func(old, name string)
}

func (f afterRenames) Rename(old, name string) error {
	defer f.call(old, name)
	return f.FS.Rename(old, name)
}

func (f afterRenames) Unwrap() disk.FS { return f.FS }

// crashInRename is disk.Crash right after a rename. The disk in memory may then have a directory
// under both names, but file systems rename atomically.
func crashInRename(t *testing.T, fs *disk.Mem, seed uint64, old, name string) *disk.Mem {
	left := disk.Crash(fs, seed)
	if info, err := left.Stat(name); err == nil && info.IsDir() && fs.PathDir(old) == fs.PathDir(name) {
		if err := left.RemoveAll(old); err != nil {
			t.Error(err)
		}
	}
	return left
}

// TestSeededFlips flips one bit after another in the files of a member under load. Each flip must
// be harmless, or be found by one scrub and repaired.
func TestSeededFlips(t *testing.T) {
	sweep.Heavy(t)
	const perCluster = 8
	flips := sweep.Size(perCluster, 200)
	outcomes := map[string]int{}
	for first := 0; first < flips; first += perCluster {
		synctest.Test(t, func(t *testing.T) {
			c := seasoned(t, 3)
			for seed := first; seed < min(flips, first+perCluster); seed++ {
				outcomes[c.flipAndScrub(seed)]++
			}
		})
	}
	t.Log(outcomes)
}

func (c *Cluster) flipAndScrub(seed int) (outcome string) {
	t, random := c.t, rand.New(rand.NewPCG(uint64(seed), 40))
	victim, pattern := random.IntN(3), []string{tables, values, manifests, logs}[seed%4]
	stop := c.load(victim)
	defer stop()
	<-time.After(time.Duration(random.IntN(200)) * time.Millisecond)
	synctest.Wait()
	names := c.filesLike(victim, pattern)
	name := names[random.IntN(len(names))]
	b, err := disk.ReadFile(c.in.At(victim).FS, name, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	bit := random.Int64N(8 * int64(len(bytes.TrimRight(b, "\x00")))) // a log file ends with unused zeros
	before := c.DB(victim).Status().Repair.Repairs
	if err := cluster.Flip(c.in.At(victim).FS, name, bit); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			t.Logf("seed %d: bit %d of %s on member %d", seed, bit, name, victim)
		}
	}()
	outcome = "harmless"
	if err := c.DB(victim).Scrub(t.Context()); errors.Is(err, replkv.ErrCorrupt) || c.DB(victim).Status().Repair.Repairs > before {
		outcome = "repaired"
	} else if err != nil {
		t.Fatal(err)
	}
	c.wantIntact(victim)
	// A restart reads everything that a scrub may have overlooked.
	c.Stop(victim)
	c.Restart(victim)
	if s := c.DB(victim).Status(); s.Repair.Refusal != nil || !s.MayVote {
		t.Errorf("damage has survived the scrub: %v, may vote: %v", s.Repair.Refusal, s.MayVote)
	}
	c.wantIntact(victim)
	return strings.TrimLeft(path.Base(pattern), "0*") + " " + outcome
}
