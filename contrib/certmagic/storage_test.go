package replkvcertmagic_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv"
	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// servers are three members in virtual time, each with a Storage.
type servers struct {
	*replkvtest.Cluster
	at [3]*replkvcertmagic.Storage
}

func withServers(t *testing.T, test func(*testing.T, *servers)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &servers{Cluster: replkvtest.NewCluster(t, 3)}
		for i := range c.at {
			c.open(i)
		}
		test(t, c)
		c.Heal()
	})
}

func (c *servers) open(i int) { c.at[i] = replkvcertmagic.New(replkv.SubStore(c.DB(i), "caddy/")) }

func TestLikeFiles(t *testing.T) {
	sweep.Heavy(t)
	withServers(t, func(t *testing.T, c *servers) {
		ctx, files := t.Context(), &certmagic.FileStorage{Path: t.TempDir()}
		remote := replkvcertmagic.New(replkv.SubStore(c.Client(), "caddy/"))
		compare := func() {
			t.Helper()
			for _, ours := range []certmagic.Storage{c.at[1], remote} {
				for _, name := range []string{"", "a", "a/", "/a", "a/b", "a/b/c", "a/b.c", "ab", "a/none", "none", "certificates", "certificates/x/y", "empty", "ü x"} {
					for _, recursive := range []bool{false, true} {
						want, wantErr := files.List(ctx, name, recursive)
						got, err := ours.List(ctx, name, recursive)
						for i := range want {
							if name == "/a" {
								want[i] = want[i][1:]
							}
						}
						if slices.Sort(want); !slices.Equal(got, want) || errors.Is(err, fs.ErrNotExist) != errors.Is(wantErr, fs.ErrNotExist) {
							t.Errorf("List(%q, %v) = %q, %v; files give %q, %v", name, recursive, got, err, want, wantErr)
						}
					}
					want, wantErr := files.Stat(ctx, name)
					got, err := ours.Stat(ctx, name)
					if errors.Is(err, fs.ErrNotExist) != (wantErr != nil) || ours.Exists(ctx, name) != (wantErr == nil) || got.IsTerminal != want.IsTerminal || want.IsTerminal && got.Size != want.Size {
						t.Errorf("Stat(%q) = %v, %v; files give %v, %v", name, got, err, want, wantErr)
					}
					wantContent, wantErr := files.Load(ctx, name)
					if content, err := ours.Load(ctx, name); string(content) != string(wantContent) || errors.Is(err, fs.ErrNotExist) != (wantErr != nil) {
						t.Errorf("Load(%q) = %q, %v; files give %q, %v", name, content, err, wantContent, wantErr)
					}
				}
			}
		}
		compare()
		for name, content := range map[string]string{"a/b/c": "1\n2", "a/b/d/e": "\x00", "a/b.c": "x", "ab": "y", "certificates/x/y": "z", "empty": "", "ü x": "\n"} {
			check(t, errors.Join(files.Store(ctx, name, []byte(content)), c.at[0].Store(ctx, name, []byte(content))))
		}
		check(t, c.at[0].Lock(ctx, "a/b")) // locks are no files
		compare()
		check(t, c.at[0].Unlock(ctx, "a/b"))

		time.Sleep(time.Minute)
		written := time.Now()
		check(t, errors.Join(files.Store(ctx, "a/b/c", nil), c.at[0].Store(ctx, "a/b/c", nil)))
		for name, changed := range map[string]bool{"a/b/c": true, "a": true, "ab": false} {
			if info, err := c.at[2].Stat(ctx, name); err != nil || info.Modified.Equal(written) != changed {
				t.Errorf("%s was modified at %v, %v", name, info.Modified, err)
			}
		}
		for _, name := range []string{"a/b", "none", "empty", "a"} {
			check(t, errors.Join(files.Delete(ctx, name), c.at[0].Delete(ctx, name)))
			compare()
		}
	})
}

func TestWithoutQuorum(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		ctx, s := t.Context(), c.at[0]
		for _, name := range []string{"certificates/ca/site/site.crt", "pki/root.crt"} {
			check(t, s.Store(ctx, name, []byte("old")))
		}
		c.Quiesce()
		c.Partition([]int{0}, []int{1, 2})
		check(t, c.at[1].Store(ctx, "pki/new.crt", []byte("new")))

		began := time.Now()
		for range 100 {
			for name, want := range map[string]error{"certificates/ca/site/site.crt": nil, "pki/root.crt": nil, "certificates/other/site/site.key": fs.ErrNotExist, "ocsp/site": fs.ErrNotExist} {
				if _, err := s.Load(ctx, name); !errors.Is(err, want) || s.Exists(ctx, name) != (want == nil) {
					t.Fatalf("Load(%s) without a quorum returned %v, want %v and Exists = %v",
						name, err, want, want == nil)
				}
			}
			if s.Store(ctx, "ocsp/site", nil) == nil {
				t.Fatal("a write has succeeded without a quorum")
			}
		}
		if took := time.Since(began); took > time.Second/2 {
			t.Errorf("the calls took %v", took)
		}

		brief, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if _, err := s.Load(brief, "pki/new.crt"); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a miss below pki/ must wait: %v", err)
		}
		if _, err := s.List(ctx, "", true); !errors.Is(err, replkv.ErrNoLeader) {
			t.Errorf("an export must fail: %v", err)
		}
		time.AfterFunc(time.Minute, c.Heal)
		if content, err := s.Load(ctx, "pki/new.crt"); string(content) != "new" {
			t.Errorf("after the outage: %q, %v", content, err)
		}
	})
}

func TestReadsUnderALockAreCurrent(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		ctx := t.Context()
		c.Lead(1)
		check(t, c.at[0].Lock(ctx, "any"))
		defer c.at[0].Unlock(ctx, "any")
		c.Partition([]int{0}, []int{1, 2})
		check(t, c.at[1].Store(ctx, "certificates/ca/site/site.crt", nil))
		time.AfterFunc(3*time.Second, c.Heal)
		if !c.at[0].Exists(ctx, "certificates/ca/site/site.crt") {
			t.Error("the holder of a lock has read its outdated copy")
		}
	})
}

func TestLostLock(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		const name, file = "issue_cert_*.site", "certificates/ca/wildcard_.site/wildcard_.site.json"
		ctx := t.Context()
		first, second := c.at[0], c.at[1]
		check(t, first.Lock(ctx, name))
		time.Sleep(time.Minute)
		check(t, first.RenewLockLease(ctx, name, 30*24*time.Hour))
		for _, s := range []*replkvcertmagic.Storage{first, second} {
			if ok, err := s.TryLock(ctx, name); ok || err != nil {
				t.Fatalf("TryLock of a held lock: %v, %v", ok, err)
			}
		}

		c.Partition([]int{0}, []int{1, 2})
		began := time.Now()
		check(t, second.Lock(ctx, name))
		if took := time.Since(began); took > 12*time.Second {
			t.Errorf("the lock was free after %v", took)
		}
		check(t, second.Store(ctx, file, []byte("second")))
		if first.Exists(ctx, file) {
			t.Error("a server that has lost its lock must read its own copy")
		}
		c.Heal()
		for _, err := range []error{first.Delete(ctx, file), first.RenewLockLease(ctx, name, 0), first.RenewLockLease(ctx, name, 0)} {
			if !errors.Is(err, replkvcertmagic.ErrLockLost) {
				t.Errorf("got %v, want a lost lock", err)
			}
		}
		if content, err := c.at[2].Load(ctx, file); string(content) != "second" {
			t.Errorf(`Load after a Delete under the lost lock = %q, %v, want "second"`, content, err)
		}
		check(t, second.Unlock(ctx, name))
		check(t, first.RenewLockLease(ctx, name, 0)) // certmagic's next attempt
		check(t, errors.Join(first.Store(ctx, file, nil), first.Unlock(ctx, name)))
	})
}
