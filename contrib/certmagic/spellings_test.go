package replkvcertmagic_test

import (
	"context"
	"crypto/x509"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// certmagic locks a name as it is spelled: in Unicode when a program manages it, and in Punycode
// when the cache renews it. Here one renewal succeeds while another holds the other lock, and then
// saves nothing, as after a refusal by the authority.
func TestRenewalsInTwoSpellingsLeaveAPair(t *testing.T) {
	sweep.Heavy(t)
	const ascii = "xn--bcher-kva.test"
	for name, other := range map[string]string{"control": "other.test", "Unicode": "bücher.test"} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ctx, ca := t.Context(), &issuer{name: "ca"}
				cfg, refused := manager(t, c.at[0], ca), manager(t, c.at[0], refusing{ca})
				check(t, cfg.ManageSync(ctx, []string{ascii, other}))
				for round := 0; round < 50 && !t.Failed(); round++ { // the order of a map decides
					var wg sync.WaitGroup
					wg.Go(func() { refused.RenewCertSync(ctx, other, true) })
					time.Sleep(time.Second)
					err := cfg.RenewCertSync(ctx, ascii, true)
					wg.Wait()
					check(t, err)
					if err := manager(t, c.at[1], ca).ManageSync(ctx, []string{ascii}); err != nil {
						t.Errorf("round %d: a server that starts now neither serves nor orders the certificate: %v", round, err)
					}
				}
			})
		})
	}
}

// refusing takes longer than issuer, and then fails.
type refusing struct{ certmagic.Issuer }

func (refusing) Issue(context.Context, *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	time.Sleep(5 * time.Second)
	return nil, errors.New("refused")
}
