package replkvcertmagic_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"
)

// issuer signs every request, or none if it is down.
type issuer struct {
	name   string
	down   bool
	orders atomic.Int64
}

func (i *issuer) IssuerKey() string { return i.name }

func (i *issuer) Issue(_ context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	if i.down {
		return nil, errors.New("this issuer is down")
	}
	i.orders.Add(1)
	time.Sleep(3 * time.Second)
	_, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: request.DNSNames, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 3, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, request.PublicKey, key)
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, err
}

func manager(t *testing.T, s certmagic.Storage, issuers ...certmagic.Issuer) (cfg *certmagic.Config) {
	cache := certmagic.NewCache(certmagic.CacheOptions{Logger: zap.NewNop(), GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return cfg, nil }})
	t.Cleanup(cache.Stop)
	return certmagic.New(cache, certmagic.Config{Storage: s, Issuers: issuers, Logger: zap.NewNop()})
}

func TestOneOrderForEachName(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		first, second := &issuer{name: "first", down: true}, &issuer{name: "second"}
		var names []string
		for i := range 5 {
			names = append(names, fmt.Sprintf("site%d.test", i))
		}
		var wg sync.WaitGroup
		for _, s := range c.at {
			cfg := manager(t, s, first, second)
			for _, name := range names {
				wg.Go(func() {
					if err := cfg.ManageSync(t.Context(), []string{name}); err != nil {
						t.Error(err)
					}
				})
			}
		}
		wg.Wait()

		c.Quiesce()
		c.Partition([]int{0}, []int{1, 2})
		c.Stop(0)
		c.Restart(0)
		c.open(0)
		began := time.Now()
		check(t, manager(t, c.at[0], first, second).ManageSync(t.Context(), names))
		if took := time.Since(began); took > time.Second/2 || second.orders.Load() != int64(len(names)) {
			t.Errorf("%d orders for %d names, and a start without a quorum took %v", second.orders.Load(), len(names), took)
		}
	})
}
