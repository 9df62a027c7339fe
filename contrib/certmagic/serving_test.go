package replkvcertmagic_test

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// dueSoon returns an on-demand configuration with two issuers, whose certificates are due 8 s after
// their order.
func dueSoon(t *testing.T, s certmagic.Storage, ca *issuer) (cfg *certmagic.Config) {
	cache := certmagic.NewCache(certmagic.CacheOptions{Logger: zap.NewNop(), GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return cfg, nil }})
	t.Cleanup(cache.Stop)
	return certmagic.New(cache, certmagic.Config{Storage: s, Issuers: []certmagic.Issuer{&issuer{name: "first", down: true}, ca},
		Logger: zap.NewNop(), OnDemand: &certmagic.OnDemandConfig{}, RenewalWindowRatio: 0.999999})
}

// sites numbers the names of tests that run in parallel, because certmagic has global state for
// each name.
var sites atomic.Int64

func TestHandshakesGoOnWithADueCertificate(t *testing.T) {
	sweep.Heavy(t)
	withOutages(t, func(t *testing.T, c *servers, s *replkvcertmagic.Storage, o outage) {
		ca, name := &issuer{name: "ca"}, fmt.Sprintf("site%d.test", sites.Add(1))
		cfg := dueSoon(t, s, ca)
		visit := func(limit time.Duration) {
			t.Helper()
			began := time.Now()
			if _, err := cfg.GetCertificateWithContext(t.Context(), &tls.ClientHelloInfo{ServerName: name}); err != nil || time.Since(began) > limit {
				t.Fatalf("the handshake has taken %v: %v", time.Since(began), err)
			}
		}
		visit(5 * time.Second)
		time.Sleep(10 * time.Second)
		visit(time.Second)
		time.Sleep(time.Second) // the renewal holds the site's lock
		o.begin()
		for range 30 {
			visit(time.Second)
			time.Sleep(time.Second)
		}
		o.end()
		time.Sleep(30 * time.Second)
		if n := ca.orders.Load(); n != 2 {
			t.Errorf("%d orders, want the first and one renewal", n)
		}
	})
}

// Maintenance makes these calls for each certificate that is due, under a lock that all handshakes
// can come to wait for.
func TestMaintenanceIsBrief(t *testing.T) {
	sweep.Heavy(t)
	test := func(t *testing.T, s *replkvcertmagic.Storage, trouble func()) {
		ctx := t.Context()
		var names []string
		for i := range 40 {
			for _, ext := range []string{".key", ".crt", ".json"} {
				names = append(names, fmt.Sprintf("certificates/ca/%d/%[1]d%s", i, ext))
				check(t, s.Store(ctx, names[len(names)-1], nil))
			}
		}
		check(t, s.Lock(ctx, "issue_cert_other"))
		defer s.Unlock(ctx, "issue_cert_other")
		trouble()
		began := time.Now()
		for _, name := range names {
			_, err := s.Load(ctx, name)
			check(t, err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the calls have taken %v", took)
		}
	}
	withOutages(t, func(t *testing.T, c *servers, s *replkvcertmagic.Storage, o outage) {
		test(t, s, o.begin)
		o.end()
	})
	for _, lag := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(fmt.Sprint("reads take ", lag), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				test(t, onSlowMember(t, c, lag), func() {})
			})
		})
	}
}

// A server that starts without its store misses the certificate, and must find it later instead of
// ordering it.
func TestFalseMissCausesNoOrder(t *testing.T) {
	sweep.Heavy(t)
	withServers(t, func(t *testing.T, c *servers) {
		ca, names := &issuer{name: "ca"}, []string{"missed.test"}
		check(t, manager(t, c.at[0], ca).ManageSync(t.Context(), names))
		s, o := withLostStore(c)
		cfg := manager(t, s, ca)
		o.begin()
		managed := make(chan error)
		go func() { managed <- cfg.ManageSync(t.Context(), names) }()
		time.Sleep(time.Minute)
		o.end()
		if err := <-managed; err != nil || ca.orders.Load() != 1 {
			t.Errorf("%d orders: %v", ca.orders.Load(), err)
		}
	})
}
