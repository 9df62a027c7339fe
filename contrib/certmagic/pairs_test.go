package replkvcertmagic_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

const interCert, interKey = "pki/authorities/local/intermediate.crt", "pki/authorities/local/intermediate.key"

// genIntermediate makes the calls of the function of that name in Caddy's modules/caddypki/ca.go,
// and the Load of its start.
func genIntermediate(ctx context.Context, s certmagic.Storage, maker string) error {
	if _, err := s.Load(ctx, interCert); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.Store(ctx, interCert, []byte(maker)); err != nil {
		return err
	}
	return s.Store(ctx, interKey, []byte(maker))
}

func wantPair(t *testing.T, s certmagic.Storage, certFile, keyFile string) {
	t.Helper()
	cert, certErr := s.Load(t.Context(), certFile)
	key, keyErr := s.Load(t.Context(), keyFile)
	if string(cert) != string(key) {
		t.Errorf("the store has the certificate of %q and the key of %q: %v", cert, key, errors.Join(certErr, keyErr))
	}
}

// hooked calls a function after a certificate has been stored.
type hooked struct {
	certmagic.Storage
	certStored func()
}

func (s hooked) Store(ctx context.Context, name string, content []byte) error {
	err := s.Storage.Store(ctx, name, content)
	if err == nil && path.Ext(name) == ".crt" && s.certStored != nil {
		s.certStored()
	}
	return err
}

// Caddy stores the certificate of its authority first, and takes nothing back if the key fails.
func TestInterruptedAuthorityLeavesAPair(t *testing.T) {
	sweep.Heavy(t)
	for _, pair := range []string{"root", "intermediate"} {
		for _, cause := range []string{"control", "control with files and a canceled context", "canceled context", "outage"} {
			t.Run(pair+", "+cause, func(t *testing.T) {
				withServers(t, func(t *testing.T, c *servers) {
					var writer, reader certmagic.Storage = c.at[0], c.at[1]
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // then the operator stops the server
					defer cancel()
					var then func()
					switch cause {
					case "control with files and a canceled context":
						writer = &certmagic.FileStorage{Path: t.TempDir()}
						reader, then = writer, cancel
					case "canceled context":
						then = cancel
					case "outage":
						then = func() { c.Partition([]int{0}, []int{1, 2}); time.Sleep(10 * time.Second) }
					}
					if pair == "root" {
						loadOrGenRoot(ctx, hooked{Storage: writer, certStored: then}, "first")
						if _, _, err := loadOrGenRoot(t.Context(), reader, "second"); err != nil {
							t.Errorf("no other server can start: %v", err)
						}
						return
					}
					check(t, genIntermediate(ctx, writer, "old"))
					genIntermediate(ctx, hooked{Storage: writer, certStored: then}, "new")
					wantPair(t, reader, interCert, interKey)
				})
			})
		}
	}
}

// Every server renews the intermediate by its own timer, without a lock. Servers that were started
// together do so together. Here the first is on a follower, and the second on the leader.
func TestSimultaneousRenewalsOfAnIntermediate(t *testing.T) {
	sweep.Heavy(t)
	for name, apart := range map[string]time.Duration{"control": time.Second, "together": 0} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				c.Lead(1)
				for i := range 9 {
					if i/3 != i%3 {
						c.Delay(i/3, i%3, 5*time.Millisecond)
					}
				}
				for later := time.Duration(0); later < 40*time.Millisecond && !t.Failed(); later += time.Millisecond {
					var wg sync.WaitGroup
					for i, s := range c.at[:2] {
						wg.Go(func() {
							time.Sleep(time.Duration(i) * (apart + later))
							if err := genIntermediate(t.Context(), s, fmt.Sprint("server", i)); err != nil {
								t.Error(err)
							}
						})
					}
					wg.Wait()
					wantPair(t, c.at[2], interCert, interKey)
				}
			})
		})
	}
}

// The server that got the miss is cut off, and loses the lock. Its writes wait for the quorum, and
// nothing guards them.
func TestLateRootReplacesNone(t *testing.T) {
	for name, outage := range map[string]time.Duration{"control": time.Second, "the lock is lost": 30 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ctx := t.Context()
				c.Lead(1)
				if _, err := c.at[0].Load(ctx, rootCert); !errors.Is(err, fs.ErrNotExist) {
					t.Fatal(err)
				}
				c.Partition([]int{0}, []int{1, 2})
				time.AfterFunc(outage, c.Heal)
				var wg sync.WaitGroup
				wg.Go(func() {
					if c.at[0].Store(ctx, rootCert, []byte("server0")) == nil {
						c.at[0].Store(ctx, rootKey, []byte("server0"))
					}
				})
				used, _, err := loadOrGenRoot(ctx, c.at[1], "server1")
				wg.Wait()
				check(t, err)
				if stored, err := c.at[2].Load(ctx, rootCert); string(stored) != used {
					t.Errorf("server1 runs with the root of %s, but the store has that of %s: %v", used, stored, err)
				}
			})
		})
	}
}

// certmagic names the lock as the caller spells the site, and the files in Punycode.
func TestInterruptedOrderOfAnInternationalName(t *testing.T) {
	for name, site := range map[string]string{"control": "xn--bcher-kva.test", "Unicode": "bücher.test"} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ca := &issuer{name: "ca"}
				check(t, manager(t, c.at[0], ca).ManageSync(t.Context(), []string{site}))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				t.Log("renewal:", manager(t, afterKey{c.at[0], cancel}, ca).RenewCertSync(ctx, site, true))
				if err := manager(t, c.at[1], ca).ManageSync(t.Context(), []string{site}); err != nil {
					t.Errorf("a server that starts now neither serves nor orders the certificate: %v", err)
				}
			})
		})
	}
}

// certmagic.CleanUpOwnLocks, which a program calls before it exits, unlocks while an order goes on.
func TestUnlockDuringASaveLeavesAPair(t *testing.T) {
	for name, unlocks := range map[string]bool{"control": false, "unlock": true} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ctx := t.Context()
				ca := &issuer{name: "ca"}
				names := []string{"site.test"}
				check(t, manager(t, c.at[0], ca).ManageSync(ctx, names))
				then := func() {
					if unlocks {
						t.Log("Unlock:", c.at[0].Unlock(ctx, "issue_cert_site.test"))
					}
				}
				t.Log("renewal:", manager(t, afterKey{c.at[0], then}, ca).RenewCertSync(ctx, names[0], true))
				if err := manager(t, c.at[1], ca).ManageSync(ctx, names); err != nil {
					t.Errorf("a server that starts now neither serves nor orders the certificate: %v", err)
				}
			})
		})
	}
}

// An import loads nothing first, and may have a certificate without its key.
func TestImportedAuthorityIsWrittenAtOnce(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		check(t, c.at[0].Store(t.Context(), rootCert, []byte("imported")))
		if got, err := c.at[1].Load(t.Context(), rootCert); string(got) != "imported" {
			t.Errorf(`Load of the root certificate on another server = %q, %v, want "imported"`, got, err)
		}
	})
}
