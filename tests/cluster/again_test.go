package cluster_test

import (
	"fmt"
	"path"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

var (
	// replacing matches the files through which a member replaces its state. It leaves out those of
	// open engines and the state's CURRENT, because an error there stops the member.
	replacing = regexp.MustCompile(`^data/(fresh$|keeping|kept-|damaged-state-|dropped-|uncompared|state/tmp-(partial|incoming))`)
	// leftOver matches what a start must remove.
	leftOver = regexp.MustCompile(`^data/(fresh|keeping|state/tmp-incoming)`)
)

// ledger is a model of a cluster's items.
type ledger struct {
	c     *Cluster
	items map[string]string
}

// write changes two keys, of which one stays live.
func (l *ledger) write(through int) {
	key := fmt.Sprint("entry/", len(l.items))
	value := cluster.ValueOf(key)
	l.items[key], l.items["total"] = string(value), key
	if _, err := l.c.DB(through).Txn(l.c.t.Context(), replkv.Txn{Then: []replkv.Op{replkv.SetOp(key, value), replkv.SetOp("total", []byte(key))}}); err != nil {
		l.c.t.Fatal(err)
	}
}

// TestRunsAgain fails each step of the jobs that a member repeats by itself. So each run lasts
// until the job has succeeded, and the next one causes the job again.
func TestRunsAgain(t *testing.T) {
	sweep.Heavy(t)
	for _, job := range []struct {
		name  string
		every int
		run   func(l *ledger, victim int)
	}{
		{"repair", 47, func(l *ledger, victim int) {
			c := l.c
			repairs := c.DB(victim).Status().Repair.Repairs
			c.damage(victim, values)
			c.DB(victim).Scrub(c.t.Context()) // finds the damage
			l.write(c.Leader())
			c.wait("a repair", func() bool { return c.DB(victim).Status().Repair.Repairs > repairs })
		}},
		{"snapshot", 71, func(l *ledger, victim int) {
			c := l.c
			leader, missed := c.Leader(), c.DB(victim).Status().LastLogIndex+1
			c.Stop(victim)
			c.wait("the log to be truncated", func() bool {
				for range 4 {
					l.write(leader)
				}
				return hook.Inspect(c.DB(leader)).FirstIndex() > missed+1
			})
			c.Restart(victim)
			c.wait("a snapshot", func() bool { return c.snapshotsInstalled(victim) > 0 })
		}},
	} {
		t.Run(job.name, func(t *testing.T) {
			interrupt.Sweep(t, job.every, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				const victim = 2
				var ready atomic.Bool // Open must not fail
				c := seasoned(t, 3, func(c *Cluster) {
					c.wrap = func(i int, fs disk.FS) disk.FS {
						if i != victim {
							return fs
						}
						ready.Store(false)
						faulty := faultfs.New(fs)
						faulty.SetFault(func(op faultfs.Op) error {
							if op.Is(faultfs.Create, "tmp-partial") {
								ready.Store(true)
							}
							engine, _ := path.Match("data/state/db-*", op.Path)
							if ready.Load() && (op.Is(faultfs.Mutating, "") && replacing.MatchString(op.Path) || op.Is(faultfs.Rename, "") && engine) {
								return steps.Take(fmt.Sprintf("%+v", op))
							}
							return nil
						})
						return faulty
					}
					c.edges = func(i int, e *hook.Edges) {
						e.Failpoint = func(name string) error {
							if name == "snapshot-persist" && i != victim || name == "snapshot-install" {
								return steps.Take(name)
							}
							return nil
						}
					}
				})
				c.Lead(0)
				l := &ledger{c, map[string]string{}}
				for i := range coldKeys {
					l.items[coldKey(i)] = string(cluster.ValueOf(coldKey(i)))
				}
				return interrupt.Job{
					Run: func() error {
						job.run(l, victim)
						c.Quiesce()
						return nil
					},
					Restart: func() {
						c.Crash(victim)
						c.Restart(victim)
						c.wantIntact(victim)
						for _, name := range cluster.Files(c.in.At(victim).FS, "data") {
							if leftOver.MatchString(name) {
								t.Errorf("%s is left over", name)
							}
						}
					},
					Model: func() map[string]string { return l.items },
					Data: func() map[string]string {
						data := map[string]string{}
						for item, err := range c.DB(victim).Scan(t.Context(), replkv.All()) {
							if data[item.Key] = string(item.Value); err != nil {
								data["an error"] = err.Error()
							}
						}
						return data
					},
				}
			})
		})
	}
}
