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

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/internal/testkit/process"
)

// storage is that of a server.
type storage struct {
	*replkvcertmagic.Storage
	c *cluster
}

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
		all = append(all, storage{c.storage, c})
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

// certmagic gives up on a name after any error but "does not exist", so Caddy then runs without its
// certificates.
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
	if _, err := restarted.storage.Load(ctx, siteKey); err != nil {
		t.Errorf("two members are up, but: %v", err)
	}
}

// Calls must not wait for the supervisor to notice a stopped member.
func TestCallJustAfterTheMemberHasStopped(t *testing.T) {
	ctx, all := runningServers(t)
	a := all[0]
	const unread = "unread" // a has no memory of it
	check(t, all[1].Store(ctx, unread, nil))
	a.c.supervise()
	time.Sleep(100 * time.Millisecond)
	check(t, a.c.db.Close())
	exists := a.Exists(ctx, unread)
	if _, err := a.Load(ctx, unread); err != nil || !exists {
		t.Errorf("two members are up, but Exists is %v, and Load returns %v", exists, err)
	}
}

func TestUnlockReleasesOnlyItsOwnLock(t *testing.T) {
	ctx, all := runningServers(t)
	a, b := all[0], all[1]
	check(t, errors.Join(a.Lock(ctx, siteLock), a.c.db.Close()))
	a.c.revive()
	second := make(chan error, 1)
	go func() { second <- a.Lock(ctx, siteLock) }() // another order in the same process
	check(t, a.Unlock(ctx, siteLock))
	check(t, <-second)
	if ok, _ := b.TryLock(ctx, siteLock); ok {
		t.Error("the first holder's Unlock has released the lock of the second")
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
