package replkvcertmagic_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func inHandshake(ctx context.Context) context.Context {
	return context.WithValue(ctx, certmagic.ClientHelloInfoCtxKey, new(tls.ClientHelloInfo))
}

// TestCallers has the rows of the table in docs/internals/caddy.md.
func TestCallers(t *testing.T) {
	sweep.Heavy(t)
	const (
		loaded, stored = "certificates/ca/loaded/loaded.crt", "certificates/ca/stored/stored.crt"
		otherIssuer    = "certificates/other/loaded/loaded.key"
		unread, absent = "certificates/ca/unread/unread.crt", "certificates/ca/absent/absent.crt"
		account        = "acme/ca/users/ann/ann.json"
		brief, soon    = time.Second, 6 * time.Second
	)
	withOutages(t, func(t *testing.T, c *servers, s *replkvcertmagic.Storage, o outage) {
		type call func(context.Context) error
		load := func(name string) call {
			return func(ctx context.Context) error { _, err := s.Load(ctx, name); return err }
		}
		exists := func(name string) call {
			return func(ctx context.Context) error {
				if !s.Exists(ctx, name) {
					return fs.ErrNotExist
				}
				return nil
			}
		}
		list := func(name string) call {
			return func(ctx context.Context) error { _, err := s.List(ctx, name, false); return err }
		}
		store := func(name string) call { return func(ctx context.Context) error { return s.Store(ctx, name, nil) } }
		lock := func(name string) call { return func(ctx context.Context) error { return s.Lock(ctx, name) } }
		handshake := func(do call) call { return func(ctx context.Context) error { return do(inHandshake(ctx)) } }
		withDeadline := func(do call) call {
			return func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				return do(ctx)
			}
		}
		withCopy := func(with, without string) string {
			if !o.hasCopy {
				return without
			}
			return with
		}

		ctx := t.Context()
		for _, name := range []string{loaded, unread, rootCert, rootKey} {
			check(t, c.at[1].Store(ctx, name, nil))
		}
		check(t, errors.Join(load(loaded)(ctx), load(rootCert)(ctx), store(stored)(ctx), s.Lock(ctx, "ech_rotation"), s.Unlock(ctx, "ech_rotation")))
		c.Quiesce()
		o.begin()
		time.Sleep(5 * time.Second)
		for _, row := range []struct {
			caller string
			do     call
			want   string
			within time.Duration
		}{
			{"maintenance", load(loaded), "hit", brief},
			{"maintenance, after an order", load(stored), "hit", brief},
			{"maintenance, for another issuer", load(otherIssuer), "miss", 3 * brief},
			{"a start", load(unread), withCopy("hit", "miss"), 3 * brief},
			{"a program with a deadline", withDeadline(load(unread)), withCopy("hit", "waits"), brief},
			{"a handshake with a due certificate", handshake(exists(loaded)), "hit", brief},
			{"the same, from another Storage", handshake(exists(unread)), "hit", brief},
			{"a handshake with an evicted certificate", handshake(load(loaded)), "hit", brief},
			{"a first handshake", handshake(load(absent)), withCopy("miss", "waits"), brief},
			{"stapling", handshake(load("ocsp/site")), "miss", brief},
			{"stapling, to save", store("ocsp/site"), "error", brief},
			{"a reload", load(rootCert), "hit", 3 * brief},
			{"a reload, for the key", load(rootKey), "hit", 3 * brief},
			{"a new authority", load("pki/authorities/new/root.crt"), "waits", 0},
			{"an account", load(account), "waits", 0},
			{"the latest account", list("acme/ca/users"), "waits", 0},
			{"the check before an order", store("rw_test_1"), "waits", 0},
			{"an order", lock("issue_cert_site"), "waits", 0},
			{"a challenge", load("acme/ca/challenge_tokens/site.json"), "error", 2 * soon},
			{"the cleaner", lock("storage_clean"), "error", soon},
			{"the cleaner, for its note", load("last_clean.json"), "error", 2 * soon},
			{"the cleaner, for its list", list("certificates"), withCopy("hit", "error"), soon},
			{"the cleaner, at its end", store("last_clean.json"), "error", soon},
			{"the rotation of ECH", lock("ech_rotation"), "error", soon},
			{"the keys of ECH", list("ech/configs"), "waits", 0},
			{"session tickets", lock("stek_check"), "waits", 0},
			{"a plug-in", list("rate_limit"), "error", soon},
		} {
			time.Sleep(12 * time.Second)               // so that this call does not profit from the failure of the previous one
			limited, cancel := context.WithCancel(ctx) // as in Caddy, it has no deadline
			time.AfterFunc(25*time.Second, cancel)
			began, got := time.Now(), "error"
			err := row.do(limited)
			switch {
			case limited.Err() != nil:
				got = "waits"
			case err == nil:
				got = "hit"
			case errors.Is(err, fs.ErrNotExist):
				got = "miss"
			}
			if cancel(); got != row.want || got != "waits" && time.Since(began) > row.within {
				t.Errorf("%s: %s after %v, want %s within %v: %v", row.caller, got, time.Since(began), row.want, row.within, err)
			}
		}

		o.end()
		time.Sleep(30 * time.Second)
		check(t, c.at[1].Delete(ctx, loaded))
		if err := load(loaded)(ctx); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the first read after the outage is outdated: %v", err)
		}
	})
}

// The leader acknowledges a write before a slow follower has applied it.
func TestSlowFollowerReadsItsOwnWrites(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		ctx, s := t.Context(), onSlowMember(t, c, time.Second)
		for _, dir := range []string{"certificates/ca/site", "plugin"} {
			name := dir + "/site.crt"
			for round := range 2 {
				content := fmt.Sprint(round)
				check(t, s.Store(ctx, name, []byte(content)))
				got, err := s.Load(ctx, name)
				info, _ := s.Stat(ctx, name)
				names, _ := s.List(ctx, dir, false)
				if string(got) != content || !info.IsTerminal || len(names) != 1 || !s.Exists(ctx, name) {
					t.Errorf("%s after write %d: %q, %v, %v, %v", name, round, got, info, names, err)
				}
			}
			time.Sleep(5 * time.Second)
			check(t, s.Delete(ctx, dir))
			if _, err := s.Load(ctx, name); !errors.Is(err, fs.ErrNotExist) || s.Exists(ctx, name) || s.Exists(ctx, dir) {
				t.Errorf("%s is there after the deletion of its directory: %v", name, err)
			}
		}
	})
}

// The holder of a lock must not decide on an order by what it has read before it got the lock.
func TestLostLockTrustsNoEarlierRead(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		const renewed, ordered = "certificates/ca/renewed/renewed.crt", "certificates/ca/ordered/ordered.crt"
		ctx := t.Context()
		s, o := withLostStore(c)
		check(t, s.Store(ctx, renewed, []byte("old")))
		if s.Exists(ctx, ordered) {
			t.Fatal("nothing has been ordered yet")
		}
		check(t, errors.Join(c.at[1].Store(ctx, renewed, []byte("new")), c.at[1].Store(ctx, ordered, nil)))
		for _, name := range []string{"issue_cert_renewed", "issue_cert_ordered"} {
			check(t, s.Lock(ctx, name))
			defer s.Unlock(ctx, name)
		}
		o.begin()
		if content, err := s.Load(ctx, renewed); !errors.Is(err, replkvcertmagic.ErrLockLost) {
			t.Errorf("got %q, %v, want a lost lock", content, err)
		}
		exists := make(chan bool)
		go func() { exists <- s.Exists(ctx, ordered) }()
		time.Sleep(time.Minute)
		if o.end(); !<-exists {
			t.Error("the holder would order the certificate again")
		}
	})
}

// One server can have the store back, and order, a moment before the server that gets the
// challenge.
func TestChallengeAfterAnOutage(t *testing.T) {
	withOutages(t, func(t *testing.T, c *servers, s *replkvcertmagic.Storage, o outage) {
		const token = "acme/ca/challenge_tokens/site.json"
		ctx := t.Context()
		check(t, s.Store(ctx, token, []byte("old")))
		check(t, c.at[1].Store(ctx, token, []byte("new")))
		o.begin()
		for range 10 {
			s.Load(ctx, "ocsp/site")
			time.Sleep(time.Second)
		}
		var content []byte
		loaded := make(chan error)
		go func() {
			var err error
			content, err = s.Load(ctx, token)
			loaded <- err
		}()
		time.Sleep(100 * time.Millisecond)
		o.end()
		if err := <-loaded; string(content) != "new" {
			t.Errorf("the challenge fails: %q, %v", content, err)
		}
	})
}

// The cleaner holds a mutex that Caddy needs for a reload, so none of its steps may wait for the
// quorum.
func TestOutageEndsTheCleaner(t *testing.T) {
	sweep.Heavy(t)
	withOutages(t, func(t *testing.T, c *servers, s *replkvcertmagic.Storage, o outage) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		check(t, manager(t, s, &issuer{name: "ca"}).ManageSync(ctx, []string{"site.test"}))
		began := time.Now()
		err := certmagic.CleanStorage(ctx, afterLock{s, o.begin}, certmagic.CleanStorageOptions{Logger: zap.NewNop(),
			OCSPStaples: true, ExpiredCerts: true, ExpiredCertGracePeriod: -365 * 24 * time.Hour})
		if err == nil || time.Since(began) > 30*time.Second {
			t.Errorf("the cleaner has returned %v after %v", err, time.Since(began))
		}
		o.end()
	})
}

type afterLock struct {
	certmagic.Storage
	then func()
}

func (s afterLock) Lock(ctx context.Context, name string) error {
	defer s.then()
	return s.Storage.Lock(ctx, name)
}
