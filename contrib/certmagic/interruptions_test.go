package replkvcertmagic_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
)

// afterKey calls a function once a private key has been stored.
type afterKey struct {
	certmagic.Storage
	then func()
}

func (s afterKey) Store(ctx context.Context, name string, content []byte) error {
	err := s.Storage.Store(ctx, name, content)
	if err == nil && path.Ext(name) == ".key" {
		s.then()
	}
	return err
}

// certmagic stores the key, the certificate and the metadata in three calls.
func TestInterruptedRenewalLeavesAPair(t *testing.T) {
	for _, cause := range []string{"control", "control with files and a reload", "reload", "outage"} {
		t.Run(cause, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca, names := &issuer{name: "ca"}, []string{"site.test"}
				var writer, reader certmagic.Storage = c.at[0], c.at[1]
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				then := func() {}
				switch cause {
				case "control with files and a reload":
					writer = &certmagic.FileStorage{Path: t.TempDir()}
					reader, then = writer, cancel
					defer time.Sleep(time.Minute) // for the goroutine that refreshes the lock's file
				case "reload":
					then = cancel
				case "outage":
					then = func() {
						c.Partition([]int{0}, []int{1, 2})
						time.AfterFunc(20*time.Second, c.Heal)
					}
				}
				check(t, manager(t, writer, ca).ManageSync(ctx, names))
				t.Log("renewal:", manager(t, afterKey{writer, then}, ca).RenewCertSync(ctx, names[0], true))
				if err := manager(t, reader, ca).ManageSync(t.Context(), names); err != nil {
					t.Errorf("a server that starts now neither serves nor orders the certificate: %v", err)
				}
			})
		})
	}
}

// slowIssuer takes as long as a DNS challenge.
type slowIssuer struct{ *issuer }

func (i slowIssuer) Issue(ctx context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	time.Sleep(40 * time.Second)
	return i.issuer.Issue(ctx, request)
}

// Nobody else wants the lock, so the issued certificate could be kept.
func TestOutageDuringAnOrderCausesNoSecond(t *testing.T) {
	for _, outage := range []time.Duration{2 * time.Second, 7 * time.Second} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca := slowIssuer{&issuer{name: "ca"}}
				time.AfterFunc(time.Second, func() { c.Partition() })
				time.AfterFunc(time.Second+outage, c.Heal)
				began := time.Now()
				check(t, manager(t, c.at[0], ca).ObtainCertAsync(t.Context(), "site.test"))
				if n := ca.orders.Load(); n != 1 {
					t.Errorf("%d certificates were issued, and the last was stored after %v", n, time.Since(began))
				}
			})
		})
	}
}

// certmagic.HTTPS, TLS and Listen call ManageSync with a context that never ends.
func TestManageSyncWithoutQuorum(t *testing.T) {
	for name, age := range map[string]float64{"control": 0, "renewal is due": 0.999999} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca, names := &issuer{name: "ca"}, []string{"site.test"}
				check(t, manager(t, c.at[0], ca).ManageSync(t.Context(), names))
				time.Sleep(30 * time.Second)
				c.Partition([]int{0}, []int{1, 2})
				cfg := manager(t, c.at[0], ca)
				cfg.RenewalWindowRatio = age
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				if err := cfg.ManageSync(ctx, names); ctx.Err() != nil {
					t.Errorf("the certificate is valid for months, but the start still waits after two minutes: %v", err)
				}
			})
		})
	}
}
