package replkvscs_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/alexedwards/scs/v2"

	replkvscs "github.com/replkv/replkv/contrib/scs"
	"github.com/replkv/replkv/replkvtest"
)

// withLogin calls test with the token of a login, and a function that begins a request.
func withLogin(t *testing.T, hash bool, test func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context)) {
	synctest.Test(t, func(t *testing.T) {
		m := &scs.SessionManager{Store: replkvscs.New(replkvtest.NewCluster(t, 1).DB(0)), Lifetime: day, Codec: scs.GobCodec{}, HashTokenInStore: hash}
		load := func(token string) context.Context {
			ctx, err := m.Load(t.Context(), token)
			check(t, err)
			return ctx
		}
		login := load("")
		m.Put(login, "user", "ann")
		token, _, err := m.Commit(login)
		check(t, err)
		test(t, m, token, load)
	})
}

func TestLogoutOutlastsRenewalInFlight(t *testing.T) {
	for name, renews := range map[string]bool{"control": false, "RenewToken": true} {
		t.Run(name, func(t *testing.T) {
			withLogin(t, true, func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context) {
				slow := load(token)
				check(t, m.Destroy(load(token)))
				if renews && m.RenewToken(slow) != nil {
					return
				}
				if cookie, _, err := m.Commit(slow); err == nil && m.Exists(load(cookie), "user") {
					t.Error("the response of the request in flight logs the browser in again")
				}
			})
		})
	}
}

// This is scs's recipe for ending all logins of a user. The README's snippet sets HashTokenInStore.
func TestLogoutInIterate(t *testing.T) {
	for name, hash := range map[string]bool{"control": false, "HashTokenInStore": true} {
		t.Run(name, func(t *testing.T) {
			withLogin(t, hash, func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context) {
				if m.Iterate(t.Context(), m.Destroy) == nil && m.Exists(load(token), "user") {
					t.Error("Destroy has returned nil, but the login goes on")
				}
			})
		})
	}
}
