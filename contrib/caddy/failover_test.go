package replkvcaddy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// newServers returns the storages of n servers whose members have not been opened.
func newServers(t *testing.T, n int) (all []storage) {
	var peers []string
	for i := range n {
		addr, err := process.ReserveAddr()
		check(t, err)
		peers = append(peers, fmt.Sprintf("%c=%s", 'a'+i, addr))
	}
	for i := range n {
		c, err := newCluster(settings{Peers: strings.Join(peers, ","), ID: string(rune('a' + i)), Dir: filepath.Join(t.TempDir(), "data"), Secret: testSecret, Prefix: "caddy/"})
		check(t, err)
		t.Cleanup(func() {
			if c.db != nil {
				c.db.Close() // faster than Shutdown
			}
			c.Destruct()
		})
		all = append(all, storage{c})
	}
	return all
}

// runningServers returns three servers that have stored siteKey.
func runningServers(t *testing.T) (context.Context, []storage) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	all := newServers(t, 3)
	for _, s := range all {
		check(t, s.c.revive())
	}
	for _, s := range all {
		check(t, errors.Join(s.c.db.Ready(ctx), s.Store(ctx, siteKey, []byte("old"))))
	}
	return ctx, all
}

const siteKey, siteLock = "certificates/ca/site/site.key", "issue_cert_site"

// certmagic gives up on a name after any error but "does not exist", so Caddy then runs without its certificates.
func TestMemberThatCannotOpenUsesTheOthers(t *testing.T) {
	ctx, all := runningServers(t)
	a := all[0]
	check(t, a.c.db.Close())
	dir := a.c.settings.Dir
	check(t, errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
	a.c.revive()
	check(t, a.Store(ctx, "control", nil)) // a process whose member has run before goes to the others

	restarted, err := newCluster(a.c.settings)
	check(t, err)
	defer restarted.Destruct()
	restarted.revive()
	if _, err := (storage{restarted}).Load(ctx, siteKey); err != nil {
		t.Errorf("two members are up, but: %v", err)
	}
}

// The supervisor notices a stopped member only at its next round, up to 2 s later.
func TestCallJustAfterTheMemberHasStopped(t *testing.T) {
	ctx, all := runningServers(t)
	a := all[0]
	a.c.supervise()
	time.Sleep(100 * time.Millisecond)
	check(t, a.c.db.Close())
	exists := a.Exists(ctx, siteKey)
	if _, err := a.Load(ctx, siteKey); err != nil || !exists {
		t.Errorf("two members are up, but Exists is %v, and Load returns %v", exists, err)
	}
}

func TestLostLockGuardsAfterTheMemberHasStopped(t *testing.T) {
	ctx, all := runningServers(t)
	a, b := all[0], all[1]
	check(t, errors.Join(a.Lock(ctx, siteLock), a.c.db.Close()))
	a.c.revive()
	check(t, errors.Join(b.Lock(ctx, siteLock), b.Store(ctx, siteKey, []byte("b"))))
	if a.Store(ctx, siteKey, []byte("a")) == nil {
		t.Error("a server that has lost its lock has overwritten the key of the next holder")
	}
}

func TestUnlockReleasesOnlyItsOwnLock(t *testing.T) {
	ctx, all := runningServers(t)
	a, b := all[0], all[1]
	check(t, errors.Join(a.Lock(ctx, siteLock), a.c.db.Close()))
	a.c.revive()
	second := make(chan error, 1)
	go func() { second <- a.Lock(ctx, siteLock) }() // another order in the same process
	select {
	case err := <-second:
		check(t, err)
		a.Unlock(ctx, siteLock) // by the first
	case <-time.After(20 * time.Second): // it waits for the first, as without a change of storage
		a.Unlock(ctx, siteLock)
		check(t, <-second)
	}
	if ok, _ := b.TryLock(ctx, siteLock); ok {
		t.Error("the first holder's Unlock has released the lock of the second")
	}
}

// "caddy storage export" begins with this call, and has no timeout.
func TestExportWithoutQuorumEnds(t *testing.T) {
	ctx, all := runningServers(t)
	check(t, errors.Join(all[1].c.db.Close(), all[2].c.db.Close()))
	ctx, cancel := context.WithTimeout(ctx, 25*time.Second)
	defer cancel()
	if _, err := all[0].List(ctx, "", true); ctx.Err() != nil {
		t.Errorf("the export neither lists the own copy nor fails: %v", err)
	}
}

func TestErrorsHideAMisplacedSecret(t *testing.T) {
	t.Setenv("XDG_DATA_HOME", t.TempDir())
	const peers, secret = "peers a=127.0.0.1:7000", "\nsecret " + testSecret
	for _, lines := range []string{peers + "\n" + testSecret, peers + " " + testSecret + secret, "endpoints " + testSecret + secret, "join " + testSecret + secret} {
		if _, err := provision(t, lines); strings.Contains(fmt.Sprint(err), testSecret[:16]) {
			t.Errorf("the error shows the secret: %v", err)
		}
	}
}
