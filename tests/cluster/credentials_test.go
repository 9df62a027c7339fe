package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// guarded is one member with a secret, a log, and a file of refused credentials.
type guarded struct {
	*listed
	log     *lines
	refused string
}

func withGuarded(t *testing.T, test func(*testing.T, *guarded), prepare ...func(*Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &guarded{&listed{secret: secret.Generate()}, new(lines), filepath.Join(t.TempDir(), "refused")}
		c.Cluster = assemble(t, 1, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Addr = ""
			cfg.InitialCluster = nil
			cfg.Join = nil
			cfg.InsecurePeers = false
			cfg.Peers = peers(0)
			cfg.Secret = c.secret
			cfg.RefusedCredentials = c.refused
			cfg.Logger = slog.New(slog.NewTextHandler(c.log, nil))
		}))
		for _, p := range prepare {
			p(c.Cluster)
		}
		c.refuse("")
		c.start(0)
		test(t, c)
	})
}

func (c *guarded) refuse(names string) { c.must(os.WriteFile(c.refused, []byte(names), 0o600)) }

// as returns a client with a new credential, which may write below its name.
func (c *guarded) as(name string, lifetime time.Duration) *client.Client {
	a, err := secret.Parse(c.secret)
	c.must(err)
	text, err := a.Issue(secret.Rights{Name: name, Expires: time.Now().Add(lifetime), Write: []string{name + "/"}})
	c.must(err)
	return c.dial(text, 0)
}

// watching returns a channel that receives the error that ends a watch.
func watching(ctx context.Context, db *client.Client, prefix string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		for _, err := range db.Watch(ctx, kv.Prefix(prefix)) {
			if err != nil {
				ended <- err
			}
		}
	}()
	synctest.Wait()
	return ended
}

func TestCredentialEndsOpenWatches(t *testing.T) {
	withGuarded(t, func(t *testing.T, c *guarded) {
		brief := c.as("brief", 10*time.Second)
		lost := c.as("lost", time.Hour)
		other := c.as("other", time.Hour)
		ofBrief := watching(t.Context(), brief, "brief/")
		ofLost := watching(t.Context(), lost, "lost/")
		ofOther := watching(t.Context(), other, "other/")
		time.Sleep(9 * time.Second)
		if len(ofBrief)+len(ofLost) > 0 {
			t.Fatal("a watch has ended too early")
		}
		c.refuse("\ufeff# laptops\r\nLost, stolen\r\n")
		time.Sleep(2100 * time.Millisecond)
		if closed := c.log.take("connection closed", "audit=refused"); len(closed) < 2 {
			t.Errorf("the log has %q", closed)
		}
		for want, ended := range map[string]<-chan error{"brief expired at": ofBrief, "did not accept the credential lost": ofLost} {
			if err := <-ended; !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}

		admitted := func() bool {
			_, err := lost.Set(t.Context(), "lost/k", nil)
			return err == nil
		}
		c.must(os.Remove(c.refused))
		if time.Sleep(2 * time.Minute); admitted() || !strings.Contains(c.DB(0).Status().Health.Reason, "refused credentials") {
			t.Errorf("without the file, the name must stay refused and the verdict must say so: %v", c.DB(0).Status().Health)
		}
		c.refuse("stolen")
		c.wait("the name to be admitted again", admitted)
		if len(ofOther) > 0 {
			t.Errorf("another credential's watch has ended: %v", <-ofOther)
		}
	})
}

func TestCredentialRunsLocksAndQueues(t *testing.T) {
	withGuarded(t, func(t *testing.T, c *guarded) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		billing, mail := c.as("billing", time.Hour), c.as("mail", time.Hour)
		lock, err := concurrency.Acquire(ctx, billing, "billing/lock", concurrency.LockConfig{})
		c.must(err)
		var lease kv.LeaseID
		for item, err := range billing.Scan(ctx, kv.Prefix("billing/lock")) {
			c.must(err)
			lease = item.Lease
		}
		_, attach := mail.Set(ctx, "mail/k", nil, kv.WithLease(lease))
		_, take := concurrency.Acquire(ctx, mail, "billing/lock", concurrency.LockConfig{})
		for _, err := range []error{mail.Revoke(ctx, lease), attach, take} {
			if !errors.Is(err, kv.ErrPermissionDenied) {
				t.Errorf("another credential meddles with the lock: %v", err)
			}
		}
		c.must(lock.Release(ctx))

		jobs, done := queue.Queue[string]{Store: mail, Prefix: "mail/jobs/"}, ""
		_, err = jobs.Enqueue(ctx, "hello")
		c.must(err)
		err = jobs.Work(ctx, 1, func(_ context.Context, job *queue.Job[string]) error {
			done = job.Value
			cancel()
			return nil
		})
		if done != "hello" {
			t.Errorf("the job has not run: %v", err)
		}
	})
}

func TestAuditLog(t *testing.T) {
	withGuarded(t, func(t *testing.T, c *guarded) {
		ctx := t.Context()
		operator := c.dial(c.secret, 0)
		billing := c.as("billing", time.Hour)
		const value = "a value that no log may show"
		var puts []kv.Op
		for i := range audit.ManyKeys + 100 {
			puts = append(puts, kv.SetOp(fmt.Sprintf("billing/%04d", i), []byte(value)))
		}
		_, err := billing.Txn(ctx, kv.Txn{Then: puts})
		c.must(err)
		scan := func(ctx context.Context, db kv.KV, r kv.Range) {
			for _, err := range db.Scan(ctx, r) {
				c.must(err)
			}
		}
		const byBilling, byOperator = "(CN=billing,O=credential)", "(CN=operator)"
		for _, step := range []struct {
			do   func()
			want []string // parts of the only line, or nil if there must be none
		}{
			{func() { scan(ctx, billing, kv.Prefix("billing/00")) }, nil},
			{func() { billing.Delete(ctx, "billing/none") }, nil},
			{func() { scan(ctx, c.DB(0), kv.All()) }, nil},
			{func() { scan(ctx, billing, kv.Prefix("billing/")) }, []string{"audit=bulk", "range read", byBilling}},
			{func() { scan(audit.AsExport(ctx), billing, kv.Prefix("billing/000")) }, []string{"audit=bulk", "range exported", "billing/00"}},
			{func() { billing.DeleteRange(ctx, kv.Prefix("billing/00")) }, []string{"audit=bulk", "deleted=100", byBilling}},
			{func() {
				billing.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists("billing/none")}, Then: []kv.Op{kv.DeleteOp(kv.Prefix("billing/"))}, Else: []kv.Op{kv.DeleteOp(kv.Prefix("billing/010"))}})
			}, []string{"audit=bulk", "deleted=10 ", "billing/010"}},
			{func() { scan(ctx, operator, kv.All()) }, []string{"audit=bulk", byOperator}},
			{func() { billing.Set(ctx, "other", []byte(value)) }, []string{"audit=refused", "op=Set", "other", byBilling}},
			{func() { billing.Get(ctx, "other") }, []string{"audit=refused", "needs=read", byBilling}},
			{func() { billing.Remove(ctx, "m0") }, []string{"audit=refused", "op=Remove", byBilling}},
			{func() { operator.Remove(ctx, "nobody") }, []string{"audit=admin", "change=Remove", byOperator}},
			{func() { operator.Compact(ctx, 2) }, []string{"audit=admin", "history compacted", byOperator}},
		} {
			c.log.take()
			step.do()
			synctest.Wait()
			got := c.log.take("audit=")
			if len(got) != min(len(step.want), 1) || strings.Contains(fmt.Sprint(got), value) {
				t.Errorf("got %q, want %q", got, step.want)
			}
			for _, part := range step.want {
				if !strings.Contains(fmt.Sprint(got), part) {
					t.Errorf("%q lacks %s", got, part)
				}
			}
		}
		c.as("old", -time.Hour).Get(ctx, "old/k")
		synctest.Wait() // the member logs after it has answered
		if got := c.log.take("audit=refused", "handshake failed", "CN=old", "expired"); len(got) == 0 {
			t.Error("an expired credential leaves no line")
		}
	})
}
