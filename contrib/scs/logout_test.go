package replkvscs_test

import (
	"context"
	"fmt"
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

// This is the README's way to end a login in Iterate.
func TestLogoutInIterate(t *testing.T) {
	for _, hash := range []bool{false, true} {
		t.Run(fmt.Sprint("hashed ", hash), func(t *testing.T) {
			withLogin(t, hash, func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context) {
				check(t, m.Iterate(t.Context(), func(ctx context.Context) error { return m.Store.Delete(m.Token(ctx)) }))
				if m.Exists(load(token), "user") {
					t.Error("the login goes on")
				}
			})
		})
	}
}
