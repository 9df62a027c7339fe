package cluster_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

// certificates issues short-lived certificates for the members of a cluster, and renews
// them.
type certificates struct {
	t      testing.TB
	life   time.Duration
	issuer atomic.Pointer[tls.Certificate]
	pool   atomic.Pointer[x509.CertPool]

	mu       sync.Mutex // protects the fields below
	byMember map[string]*tls.Certificate
}

func newCertificates(t testing.TB, life time.Duration) *certificates {
	c := &certificates{t: t, life: life, byMember: map[string]*tls.Certificate{}}
	c.issuer.Store(c.sign(nil, "authority", 24*time.Hour))
	c.trust(c.issuer.Load())
	return c
}

// trust makes all members accept only certificates issued by the given authorities.
func (c *certificates) trust(authorities ...*tls.Certificate) {
	c.pool.Store(testcert.Pool(authorities...))
}

func (c *certificates) sign(by *tls.Certificate, name string, life time.Duration) *tls.Certificate {
	return testcert.Issue(c.t, by, x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Second), NotAfter: time.Now().Add(life)}) // certificates store times with a resolution of one second
}

// renew issues a new certificate to every member.
func (c *certificates) renew() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.byMember {
		c.byMember[id] = c.sign(c.issuer.Load(), id, c.life)
	}
}

// configure makes a member use its newest certificate.
func (c *certificates) configure(_ int, cfg *replkv.Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := cfg.ID
	c.byMember[id] = c.sign(c.issuer.Load(), id, c.life)
	newest := func() (*tls.Certificate, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.byMember[id], nil
	}
	cfg.InsecurePeers = false
	cfg.PeerCAs = c.pool.Load
	cfg.PeerTLS = &tls.Config{
		ClientAuth:           tls.RequireAndVerifyClientCert,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return newest() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return newest() },
	}
}

// writeAlways keeps writing through all members until stop is called. If a write fails, so does the
// test.
func (c *Cluster) writeAlways(pause time.Duration) (stop func()) {
	var wg sync.WaitGroup
	var writes atomic.Int64
	ctx, cancel := context.WithCancel(context.Background())
	for i := range c.Len() {
		db := c.DB(i)
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if _, err := db.Set(context.Background(), fmt.Sprint(i, n%1000), []byte("v")); err != nil {
					c.t.Errorf("a write through member %d failed: %v", i, err)
				}
				if _, err := db.Get(context.Background(), fmt.Sprint(i, n%1000)); err != nil {
					c.t.Errorf("a read through member %d failed: %v", i, err)
				}
				writes.Add(1)
				time.Sleep(pause)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		c.t.Logf("%d writes", writes.Load())
	}
}

// TestCertificatesAreRenewed checks that no write fails while certificates are being renewed and
// the old ones expire, or while the authority is being replaced. If REPLKV_CERTIFICATES is set, the
// test runs for three minutes in real time.
func TestCertificatesAreRenewed(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, renewals int) {
		certs := newCertificates(t, 20*time.Second)
		c := NewCluster(t, 3, WithConfig(certs.configure))
		for i := range 3 {
			for _, j := range c.others(i) {
				c.Delay(i, j, time.Millisecond)
			}
		}
		stop := c.writeAlways(20 * time.Millisecond)
		defer stop()
		before := certs.issuer.Load()
		next := certs.sign(nil, "next authority", 24*time.Hour)
		for n := range renewals {
			time.Sleep(8 * time.Second)
			switch n { // first, all members accept both authorities; then the new one issues certificates; finally, the old one is dropped
			case 1:
				certs.trust(before, next)
			case 2:
				certs.issuer.Store(next)
			case 5:
				certs.trust(next)
			}
			certs.renew()
		}
	}
	if os.Getenv("REPLKV_CERTIFICATES") != "" {
		run(t, 23)
		return
	}
	sweep.Alone(t, "writes for a long virtual time")
	synctest.Test(t, func(t *testing.T) { run(t, 9) })
}

// TestSnapshotOutlivesCertificates sends a snapshot so slowly that the connection's certificates
// expire during the transfer. The snapshot must be sent only once, and no write may fail.
func TestSnapshotOutlivesCertificates(t *testing.T) {
	t.Parallel()
	sweep.Alone(t, "writes for a long virtual time")
	synctest.Test(t, func(t *testing.T) {
		certs := newCertificates(t, 5*time.Second)
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			certs.configure(i, cfg)
			cfg.SnapshotRateBytes, cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 1<<20, 1<<20, 1
		}))
		ctx, cancel := context.WithCancel(t.Context())
		var renewal sync.WaitGroup
		defer renewal.Wait()
		defer cancel()
		renewal.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(2 * time.Second)
				certs.renew()
			}
		})
		first := func(i int) uint64 { return hook.Inspect(c.DB(i)).FirstIndex() }
		value := make([]byte, 64<<10)
		for i := 0; i < 240 || min(first(0), first(1), first(2)) == 1; i++ {
			rand.Read(value)
			if _, err := c.DB(0).Set(t.Context(), fmt.Sprint("large", i), value); err != nil {
				t.Fatal(err)
			}
		}
		stop := c.writeAlways(20 * time.Millisecond)
		defer stop()
		began := time.Now()
		if _, err := c.DB(0).AddNonvoter(t.Context(), "m3", "m3:1"); err != nil {
			t.Fatal(err)
		}
		i := c.Join()
		c.WaitReady()
		if took := time.Since(began); took < 10*time.Second {
			t.Errorf("the snapshot took %v: the test proves nothing", took)
		}
		if n := hook.Inspect(c.DB(i)).Installed(); n != 1 {
			t.Errorf("%d snapshots were installed", n)
		}
	})
}

// TestWarnsBeforeCertificateExpires checks that a member logs repeated warnings if its certificate
// is not renewed, and none if it is renewed in time.
func TestWarnsBeforeCertificateExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log lockedBuffer
		certs := newCertificates(t, time.Hour)
		c := NewCluster(t, 1, patient(10*time.Second), WithConfig(func(i int, cfg *replkv.Config) {
			certs.configure(i, cfg)
			cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}))
		time.Sleep(40 * time.Minute)
		certs.renew()
		time.Sleep(40 * time.Minute)
		if s := log.String(); s != "" {
			t.Errorf("warned too early:\n%s", s)
		}
		expires := time.Now().Add(20 * time.Minute)
		if at := c.DB(0).Status().CertificateExpires; at.Sub(expires).Abs() > time.Second {
			t.Errorf("Status: %v, not %v", at, expires)
		}
		time.Sleep(15 * time.Minute)
		want := "id=m0 expires=" + expires.UTC().Format("2006-01-02T15:04")
		if s := log.String(); strings.Count(s, want) < 3 {
			t.Errorf("want %q at least three times:\n%s", want, s)
		}
		certs.renew()
	})
}
