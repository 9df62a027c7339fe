package replkvcertmagic_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
)

const rootCert, rootKey = "pki/authorities/local/root.crt", "pki/authorities/local/root.key"

// loadOrGenRoot makes the calls of the function of that name in Caddy's modules/caddypki/ca.go,
// which takes no lock. It returns the names of the servers that have made the certificate and the
// key.
func loadOrGenRoot(ctx context.Context, s certmagic.Storage, server string) (cert, key string, err error) {
	content, err := s.Load(ctx, rootCert)
	if errors.Is(err, fs.ErrNotExist) {
		if err = s.Store(ctx, rootCert, []byte(server)); err == nil {
			err = s.Store(ctx, rootKey, []byte(server))
		}
		return server, server, err
	} else if err != nil {
		return "", "", err
	}
	keyContent, err := s.Load(ctx, rootKey)
	return string(content), string(keyContent), err
}

// Servers that wait for their first quorum all get the miss in the same moment, however far apart
// they were started.
func TestFirstStartMakesOneRoot(t *testing.T) {
	for name, waits := range map[string]bool{"control": false, "waiting for the quorum": true} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				for i := range 9 {
					if i/3 != i%3 {
						c.Delay(i/3, i%3, time.Millisecond)
					}
				}
				if waits {
					c.Partition()
				}
				var roots [3]string
				var wg sync.WaitGroup
				for i, s := range c.at {
					wg.Go(func() {
						cert, key, err := loadOrGenRoot(t.Context(), s, fmt.Sprint("server", i))
						if roots[i] = cert; err != nil || cert != key {
							t.Errorf("server%d has the certificate of %s and the key of %s: %v", i, cert, key, err)
						}
					})
					time.Sleep(7 * time.Second)
				}
				c.Heal()
				wg.Wait()
				cert, key, err := loadOrGenRoot(t.Context(), c.at[0], "later")
				if err != nil || cert != key || roots != [3]string{cert, cert, cert} {
					t.Errorf("the servers use the roots %v; the store has the certificate of %s and the key of %s: %v", roots, cert, key, err)
				}
			})
		})
	}
}

// Caddy's PKI.Start renews an intermediate in the last fifth of its 7 days. It only logs an error,
// but it has no timeout.
func TestRenewalOfAnIntermediateDoesNotBlockAStart(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		check(t, genIntermediate(t.Context(), c.at[0], "old"))
		c.Partition([]int{0}, []int{1, 2})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if err := genIntermediate(ctx, c.at[0], "new"); err == nil || ctx.Err() != nil {
			t.Errorf("the start still waits after two minutes: %v", err)
		}
	})
}
