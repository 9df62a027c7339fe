package cluster_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// listed is a cluster whose members are configured with Peers and Secret. All are down at first.
type listed struct {
	*Cluster
	secret  string
	lists   map[int]string // for members that do not have the list of the first three
	secrets map[int]string // for members that do not have the common secret
}

func peers(members ...int) string {
	var out []string
	for _, i := range members {
		out = append(out, fmt.Sprintf("m%d=m%[1]d:1", i))
	}
	return strings.Join(out, ",")
}

func withListed(t *testing.T, n int, test func(*testing.T, *listed)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &listed{secret: secret.Generate(), lists: map[int]string{}, secrets: map[int]string{}}
		c.Cluster = assemble(t, n, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.Addr = ""
			cfg.InitialCluster = nil
			cfg.Join = nil
			cfg.InsecurePeers = false
			cfg.Peers, cfg.Secret = cmp.Or(c.lists[i], peers(0, 1, 2)), cmp.Or(c.secrets[i], c.secret)
		}))
		test(t, c)
	})
}

func (c *listed) open(members ...int) {
	c.t.Helper()
	for _, i := range members {
		c.must(c.in.Open(i))
	}
}

func (c *listed) stop(members ...int) {
	c.t.Helper()
	for _, i := range members {
		c.must(c.in.Stop(i))
	}
}

// giveUp stops members for good, so that the check at the end of the test leaves them out.
func (c *listed) giveUp(members ...int) {
	c.t.Helper()
	c.stop(members...)
	for _, i := range members {
		c.in.Members[i].Out = true
	}
}

func (c *listed) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// start starts the members, and writes the key that has looks for.
func (c *listed) start(members ...int) {
	c.t.Helper()
	c.open(members...)
	c.must(c.in.Ready())
	_, err := c.DB(members[0]).Set(c.t.Context(), "key", []byte("value"))
	c.must(err)
}

// has waits until member i has the key, and votes in a cluster of this many voters.
func (c *listed) has(i, voters int) {
	c.t.Helper()
	c.wait(fmt.Sprintf("member %d to have the key and vote", i), func() bool {
		_, err := c.DB(i).Get(c.t.Context(), "key")
		table, _ := c.DB(i).Members(c.t.Context())
		return err == nil && c.DB(i).Status().MayVote && table.Voters() == voters
	})
}

// waits checks that member i stays outside of any cluster, and that Ready gives the reason.
func (c *listed) waits(i int, reason string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*electionTimeout)
	defer cancel()
	err := c.DB(i).Ready(ctx)
	if s := c.DB(i).Status(); !errors.Is(err, replkv.ErrNoLeader) || !strings.Contains(err.Error(), reason) || s.LastLogIndex > 0 ||
		!strings.Contains(s.Health.Reason, reason) {
		c.t.Fatalf("member %d: got %v, %d entries and the verdict %q, want no leader because %q", i, err, s.LastLogIndex, s.Health, reason)
	}
}

func (c *listed) dial(secret string, members ...int) *client.Client {
	c.t.Helper()
	cfg := client.Config{Secret: secret, Insecure: secret == "", DialOptions: []grpc.DialOption{grpc.WithContextDialer(c.in.Net.Dialer("operator"))}}
	for _, i := range members {
		cfg.Endpoints = append(cfg.Endpoints, "passthrough:///"+c.in.Members[i].Addr)
	}
	remote, err := client.Dial(cfg)
	c.must(err)
	c.t.Cleanup(func() { remote.Close() })
	return remote
}

func TestPeersFoundOnlyWhenAllAnswer(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.open(0, 1)
		c.waits(0, "m2 does not answer at m2:1")
		c.stop(1) // a directory that has waited is still empty
		c.start(1, 2)
		c.has(0, 3)
		c.wait("the newest format", func() bool { s := c.DB(2).Status(); return s.Format == s.NewestFormat })
		c.stop(0, 1, 2)
		c.open(1, 2) // from here on, a majority is enough
		c.has(1, 3)
	})
}

func TestPeersDoNotFoundOverLostDisks(t *testing.T) {
	sweep.Heavy(t)
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.start(0, 1, 2)
		c.has(2, 3)
		c.stop(0, 1, 2)
		mislaid := c.in.Members[0].FS
		c.in.Members[0].FS, c.in.Members[1].FS = disk.NewMem(), disk.NewMem()
		c.open(0, 1)
		c.waits(0, "m2 does not answer")
		c.open(2)
		c.waits(1, "the cluster exists already")
		c.giveUp(0, 1)
		c.in.Members[0].FS, c.in.Members[0].Out = mislaid, false
		c.open(0)
		c.has(0, 3)
	})
}

func TestPeersReplaceALostDisk(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.start(0, 1, 2)
		c.has(2, 3)
		c.stop(2)
		c.in.Members[2].FS = disk.NewMem()
		c.open(2)
		before := c.DB(0).Status().LastLogIndex
		c.waits(2, "remove m2 from the cluster")
		if entries := c.DB(0).Status().LastLogIndex - before; entries > 10 {
			t.Errorf("the attempts to join have cost %d log entries in 10 election timeouts", entries)
		}
		_, err := c.dial(c.secret, 0).Remove(t.Context(), "m2")
		c.must(err)
		c.has(2, 3)
	})
}

func TestPeersGrow(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.lists[0], c.lists[1] = peers(0), peers(0, 1)
		c.start(0)
		c.open(2)
		c.waits(2, "m0 adds no second member")
		c.stop(0)
		c.lists[0] = peers(0, 1)
		c.open(0) // m2 joins although m1 does not answer
		c.has(2, 2)
		c.open(1)
		c.has(1, 3)
	})
}

// With majorities of {0, 1, 2} and of all five, these members could run two clusters.
func TestPeersWithDifferentListsDoNotFound(t *testing.T) {
	sweep.Heavy(t)
	withListed(t, 5, func(t *testing.T, c *listed) {
		all := peers(4, 3, 2, 1, 0)
		c.lists = map[int]string{2: all, 3: all, 4: all}
		c.open(0, 1, 2, 3, 4)
		c.waits(0, "m2 has a different list")
		c.waits(4, "m0 has a different list")
		c.stop(0, 1)
		c.lists[0], c.lists[1] = peers(0, 1, 2, 3, 4), all
		c.start(0, 1)
		c.has(4, 5)
	})
}

func TestPeersDoNotChooseBetweenClusters(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.lists[0], c.lists[1] = peers(0), peers(1)
		c.open(0, 1, 2)
		c.waits(2, "m0 and m1 belong to different clusters")
		c.giveUp(1, 2)
	})
}

// The others have heard that m2 is empty, but m2 has not heard from them before they have a leader.
func TestPeersWithALateInitialMember(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		var deaf atomic.Bool
		deaf.Store(true)
		common := c.config
		c.config = func(i int, cfg *replkv.Config) {
			common(i, cfg)
			if dial := cfg.Dial; i == 2 {
				cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if deaf.Load() {
						return nil, errors.New("no route")
					}
					return dial(ctx, addr)
				}
			}
		}
		c.open(0, 1, 2)
		_, err := c.DB(0).Set(t.Context(), "key", nil)
		c.must(err)
		deaf.Store(false)
		c.has(2, 3)
		c.wait("the newest format", func() bool { s := c.DB(2).Status(); return s.Format == s.NewestFormat })
	})
}

func TestPeersSurviveAnInterruptedBootstrap(t *testing.T) {
	for _, step := range []string{"found-entry", "found-done"} {
		t.Run(step, func(t *testing.T) {
			withListed(t, 3, func(t *testing.T, c *listed) {
				planted := errors.New("planted")
				c.in.Edges = func(_ int, e *hook.Edges) {
					e.Failpoint = func(name string) error { return map[string]error{step: planted}[name] }
				}
				c.open(0)
				c.in.Edges = nil
				c.open(1, 2)
				if <-c.DB(0).Done(); !errors.Is(c.DB(0).Err(), planted) {
					t.Fatal(c.DB(0).Err())
				}
				c.in.Crash(0)
				c.start(0)
				c.has(0, 3)
			})
		})
	}
}

// A write that waits for the cluster must not present a directory that is only half bootstrapped.
func TestPeersFoundOnASlowDisk(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.in.Edges = func(_ int, e *hook.Edges) {
			e.Failpoint = func(name string) error {
				if strings.HasPrefix(name, "found-") {
					time.Sleep(electionTimeout)
				}
				return nil
			}
		}
		c.open(0, 1, 2)
		for i := range 3 {
			_, err := c.DB(i).Set(t.Context(), "key", nil)
			c.must(err)
		}
	})
}

func TestSecretAdmitsOnlyItsHolders(t *testing.T) {
	sweep.Heavy(t)
	withListed(t, 4, func(t *testing.T, c *listed) {
		c.start(0, 1, 2)
		holder := c.dial(c.secret, 1)
		if item, err := holder.Get(t.Context(), "key"); err != nil || string(item.Value) != "value" {
			t.Fatalf(`Get(key) by a holder of the secret = %q, %v, want "value"`, item.Value, err)
		}
		var backup bytes.Buffer
		_, err := holder.Backup(t.Context(), &backup)
		c.must(err)
		_, err = replkv.VerifyBackup(&backup)
		c.must(err)

		other := secret.Generate()
		// The last caller trusts the members, so it is they who must refuse it.
		for text, want := range map[string]string{"": "may use TLS", other: "different secret", other + "," + c.secret: ""} {
			stranger := c.dial(text, 1)
			_, read := stranger.Get(t.Context(), "key")
			_, write := stranger.Set(t.Context(), "key", nil)
			_, admin := stranger.Members(t.Context())
			for _, err := range []error{read, write, admin} {
				if !errors.Is(err, replkv.ErrNoLeader) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		}
		c.lists[3], c.secrets[3] = peers(0, 1, 2, 3), other
		c.open(3)
		c.waits(3, "different secret")
		c.stop(3)
		c.secrets[3] = other + "," + c.secret
		c.open(3)
		c.waits(3, "m0 does not answer")
		c.giveUp(3)
		c.has(0, 3)
	})
}

func TestSecretIsReplacedWhileTheClusterRuns(t *testing.T) {
	sweep.Heavy(t)
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.start(0, 1, 2)
		old, next := c.secret, secret.Generate()
		for _, step := range []string{old + "\n" + next, next + "\n" + old, next} {
			for i := range 3 {
				c.stop(i)
				c.secrets[i] = step
				c.open(i)
				c.must(c.in.Ready())
			}
		}
		_, err := c.dial(next, 0, 1, 2).Get(t.Context(), "key")
		c.must(err)
		if _, err := c.dial(old+","+next, 0, 1, 2).Get(t.Context(), "key"); !errors.Is(err, replkv.ErrNoLeader) {
			t.Fatalf("with the old secret: %v", err)
		}
	})
}

func TestErrorsSayWhyThereIsNoLeader(t *testing.T) {
	sweep.Heavy(t)
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.start(0, 1, 2)
		c.stop(1, 2)
		c.secrets[1] = secret.Generate()
		c.open(1)
		c.wait("the loss of the leader", func() bool { return c.DB(0).Status().Health.Cause == replkv.CauseNoQuorum })
		db := c.DB(0)
		canceled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		errs := map[string]error{"Ready": db.Ready(canceled)}
		short := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		_, errs["Get"] = db.Get(short(), "key")
		_, errs["Set"] = db.Set(short(), "key", nil)
		_, errs["Grant"] = db.Grant(short(), time.Minute)
		_, errs["Members"] = db.Members(short())
		for call, err := range errs {
			if !errors.Is(err, replkv.ErrNoLeader) || !strings.Contains(err.Error(), "different secret") {
				t.Errorf(`%s returned %v, want an ErrNoLeader containing "different secret"`, call, err)
			}
		}
		c.stop(1)
		delete(c.secrets, 1)
	})
}
