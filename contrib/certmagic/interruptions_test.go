package replkvcertmagic_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/internal/testkit/sweep"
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
	sweep.Heavy(t)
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
	sweep.Heavy(t)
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

// A failed save must leave the previous order alone, although certmagic then deletes the files that
// it has stored.
func TestFailedOrderKeepsThePreviousOne(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		const site = "certificates/ca/site/site"
		ctx, s := t.Context(), c.at[0]
		order := func(ctx context.Context, content []byte) error {
			return errors.Join(s.Store(ctx, site+".key", content), s.Store(ctx, site+".crt", content), s.Store(ctx, site+".json", content))
		}
		check(t, errors.Join(s.Lock(ctx, "issue_cert_site"), order(ctx, []byte("old"))))
		if order(ctx, make([]byte, 2<<20)) == nil {
			t.Fatal("the order is not too large")
		}
		check(t, errors.Join(s.Delete(ctx, site+".crt"), s.Delete(ctx, site+".key"), s.Store(ctx, site+".key", []byte("alone"))))
		if s.Unlock(ctx, "issue_cert_site") == nil {
			t.Error("Unlock must report that a key without its certificate is not saved")
		}
		for _, ext := range []string{".key", ".crt", ".json"} {
			if content, err := c.at[1].Load(ctx, site+ext); string(content) != "old" {
				t.Errorf("%s has %.20q, %v", ext, content, err)
			}
		}
	})
}
