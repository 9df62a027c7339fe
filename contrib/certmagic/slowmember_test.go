package replkvcertmagic_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestReadUnderLockOnFollowerFarBehind(t *testing.T) {
	sweep.Heavy(t)
	for _, lag := range []time.Duration{1900 * time.Millisecond, 2100 * time.Millisecond} {
		t.Run(fmt.Sprint(lag), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				s, _ := onTroubled(c, lag)
				check(t, s.Store(t.Context(), rootCert, []byte("root")))
				defer time.Sleep(10 * time.Second)
				ctx, cancel := context.WithCancel(t.Context())
				defer time.AfterFunc(2*time.Minute, cancel).Stop()
				done := make(chan error)
				go func() {
					done <- certmagic.CleanStorage(ctx, s, certmagic.CleanStorageOptions{Logger: zap.NewNop(), Interval: time.Hour, ExpiredCerts: true})
				}()
				time.Sleep(5 * time.Second)
				began := time.Now()
				if _, err := s.Load(ctx, rootCert); err != nil {
					t.Errorf("a reload's Load of the known root: %v after %v", err, time.Since(began))
				}
				if err := <-done; err != nil {
					t.Errorf("the cleaner: %v after %v", err, time.Since(began))
				}
			})
		})
	}
}

func TestUpdateOfARIHoldsUpNoKeyOrCertificate(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		const site = "certificates/ca/site/site"
		ctx, s := t.Context(), onSlowMember(t, c, 3*time.Second)
		check(t, errors.Join(s.Store(ctx, site+".key", nil), s.Store(ctx, site+".crt", nil), s.Lock(ctx, "ari_x")))
		defer s.Unlock(ctx, "ari_x")
		began := time.Now()
		_, keyErr := s.Load(ctx, site+".key")
		_, certErr := s.Load(ctx, site+".crt")
		if err := errors.Join(keyErr, certErr); err != nil || time.Since(began) > time.Second {
			t.Errorf("the reads have taken %v: %v", time.Since(began), err)
		}
	})
}

type during struct {
	*issuer
	then func()
}

func (i during) Issue(ctx context.Context, r *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	defer i.then()
	return i.issuer.Issue(ctx, r)
}

func TestOutageDuringOnDemandOrder(t *testing.T) {
	sweep.Heavy(t)
	for _, outage := range []time.Duration{time.Minute, 4 * time.Minute} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca := &issuer{name: "ca"}
				cfg := manager(t, c.at[0], during{ca, func() {
					if ca.orders.Load() == 1 {
						c.Partition()
						time.AfterFunc(outage, c.Heal)
					}
				}})
				cfg.OnDemand = &certmagic.OnDemandConfig{}
				hello := &tls.ClientHelloInfo{ServerName: fmt.Sprintf("r%d.test", sites.Add(1))}
				began := time.Now()
				cfg.GetCertificateWithContext(t.Context(), hello)
				time.Sleep(outage + 30*time.Second - time.Since(began))
				_, err := cfg.GetCertificateWithContext(t.Context(), hello)
				if n := ca.orders.Load(); err != nil || n != 1 {
					t.Errorf("%d orders, %v", n, err)
				}
			})
		})
	}
}

func TestReloadDuringOutageDuringOrder(t *testing.T) {
	sweep.Heavy(t)
	for _, reload := range []bool{false, true} {
		t.Run(fmt.Sprint(reload), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca := &issuer{name: "ca"}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				cfg := manager(t, c.at[0], during{ca, func() {
					if ca.orders.Load() == 1 {
						c.Partition()
						time.Sleep(3 * time.Second)
						time.AfterFunc(30*time.Second, c.Heal)
						if reload {
							time.AfterFunc(5*time.Second, cancel)
						}
					}
				}})
				cfg.ObtainCertAsync(ctx, "site.test")
				check(t, cfg.ObtainCertAsync(t.Context(), "site.test"))
				if n := ca.orders.Load(); n != 1 {
					t.Errorf("%d orders", n)
				}
			})
		})
	}
}

// A server starts with a copy from before a renewal that ended long ago, and catches up between the
// loads of key and certificate.
func TestCatchingUpMixesNoPair(t *testing.T) {
	for _, catchesUp := range []bool{false, true} {
		t.Run(fmt.Sprint(catchesUp), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca := &issuer{name: "ca"}
				ctx := t.Context()
				names := []string{"site.test"}
				other := manager(t, c.at[1], ca)
				check(t, other.ManageSync(ctx, names))
				old, err := c.DB(1).Revision(ctx)
				check(t, errors.Join(err, other.RenewCertSync(ctx, names[0], true)))
				time.Sleep(time.Second)
				s, b := onTroubled(c, time.Second)
				if catchesUp {
					b.stuck.Store(int64(old))
				}
				if err := manager(t, s, ca).ManageSync(ctx, names); err != nil {
					t.Errorf("the site is never served: %v", err)
				}
				time.Sleep(5 * time.Second)
			})
		})
	}
}

func TestStatAgreesWithLoad(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		s, o := withLostStore(c)
		const dir = "certificates/ca/a"
		check(t, errors.Join(s.Store(t.Context(), dir+"/a.crt", nil), s.Store(t.Context(), dir+"/a.key", nil), s.Delete(t.Context(), dir+"/a.key")))
		o.begin()
		defer o.end()
		for what, do := range map[string]func(context.Context){
			"Load of the deleted": func(ctx context.Context) { s.Load(ctx, dir+"/a.key") },
			"Stat of the stored":  func(ctx context.Context) { s.Stat(ctx, dir+"/a.crt") },
			"Stat of the deleted": func(ctx context.Context) { s.Stat(ctx, dir+"/a.key") },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			if do(ctx); ctx.Err() != nil {
				t.Errorf("%s waits", what)
			}
			cancel()
		}
	})
}

// loseOrder takes the lock, and stores an order that an outage keeps from being saved.
func loseOrder(t *testing.T, s certmagic.Storage, b *troubled, lock, site string) {
	t.Helper()
	ctx := t.Context()
	b.losesOrders.Store(true)
	check(t, errors.Join(s.Lock(ctx, lock), s.Store(ctx, site+".key", nil), s.Store(ctx, site+".crt", []byte("unsaved"))))
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if s.Store(brief, site+".json", nil) == nil {
		t.Fatal("the order was saved")
	}
	b.losesOrders.Store(false)
}

func TestUnsavedOrderGivesWayToChanges(t *testing.T) {
	const lock, site = "issue_cert_site", "certificates/ca/site/site"
	for name, test := range map[string]struct {
		change func(context.Context, certmagic.Storage) error
		want   string
	}{
		"none":         {func(context.Context, certmagic.Storage) error { return nil }, "unsaved"},
		"new metadata": {func(ctx context.Context, s certmagic.Storage) error { return s.Store(ctx, site+".json", nil) }, "unsaved"},
		"a later order": {func(ctx context.Context, s certmagic.Storage) error {
			return s.Store(ctx, site+".crt", []byte("later"))
		}, "later"},
		"a compromised key": {func(ctx context.Context, s certmagic.Storage) error { return s.Delete(ctx, site+".key") }, "old"},
		"a revocation":      {func(ctx context.Context, s certmagic.Storage) error { return s.Delete(ctx, path.Dir(site)) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ctx := t.Context()
				s, b := onTroubled(c, 0)
				check(t, errors.Join(s.Store(ctx, site+".key", nil), s.Store(ctx, site+".crt", []byte("old"))))
				loseOrder(t, s, b, lock, site)
				check(t, errors.Join(s.Unlock(ctx, lock), test.change(ctx, c.at[1]), s.Lock(ctx, lock)))
				defer s.Unlock(ctx, lock)
				newest, err := c.DB(0).Revision(ctx)
				check(t, errors.Join(err, c.DB(0).Compact(ctx, newest))) // as after a long outage
				if got, err := s.Load(ctx, site+".crt"); string(got) != test.want {
					t.Errorf("got %q, %v, want %q", got, err, test.want)
				}
			})
		})
	}
}

func TestUnsavedFirstOrderGivesWayToARevocation(t *testing.T) {
	const lock, site = "issue_cert_site", "certificates/ca/site/site"
	withServers(t, func(t *testing.T, c *servers) {
		ctx, other := t.Context(), c.at[1]
		s, b := onTroubled(c, 0)
		loseOrder(t, s, b, lock, site)
		check(t, errors.Join(s.Unlock(ctx, lock), other.Store(ctx, site+".crt", nil), other.Delete(ctx, path.Dir(site)), s.Lock(ctx, lock)))
		defer s.Unlock(ctx, lock)
		if got, err := s.Load(ctx, site+".crt"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Load of the revoked certificate = %q, %v, want fs.ErrNotExist", got, err)
		}
	})
}

// Caddy does not compare the two files of its intermediate, and loads the certificate first.
func TestCatchingUpMixesNoIntermediate(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		const pair = "pki/authorities/local/intermediate"
		ctx := t.Context()
		write := func(content string) {
			check(t, errors.Join(c.at[1].Store(ctx, pair+".key", []byte(content)), c.at[1].Store(ctx, pair+".crt", []byte(content))))
		}
		write("old")
		old, err := c.DB(0).Revision(ctx)
		check(t, err)
		write("new")
		c.Quiesce()
		s, b := onTroubled(c, time.Second)
		b.stuck.Store(int64(old))
		time.AfterFunc(100*time.Millisecond, func() { check(t, s.Lock(ctx, "issue_cert_other")) }) // while the first Load waits
		defer s.Unlock(ctx, "issue_cert_other")
		cert, _ := s.Load(ctx, pair+".crt")
		if key, err := s.Load(ctx, pair+".key"); string(cert) != "old" || string(key) != "old" {
			t.Errorf("the certificate is %q, and the key %q: %v", cert, key, err)
		}
		time.Sleep(5 * time.Second)
	})
}
