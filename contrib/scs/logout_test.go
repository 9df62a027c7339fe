package replkvscs_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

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

// The README names this logout, and the way around it.
func TestRenewTokenBesideASlowRequest(t *testing.T) {
	for name, saves := range map[string]bool{"LoadAndSave": true, "Load": false} {
		t.Run(name, func(t *testing.T) {
			withLogin(t, true, func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context) {
				m.IdleTimeout, m.Cookie.Name = time.Hour, "session"
				browse := func(h http.Handler) {
					r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
					r.AddCookie(&http.Cookie{Name: "session", Value: token})
					h.ServeHTTP(w, r)
					for _, cookie := range w.Result().Cookies() {
						token = cookie.Value
					}
				}
				renew := m.LoadAndSave(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { check(t, m.RenewToken(r.Context())) }))
				var slow http.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					ctx, err := m.Load(r.Context(), token)
					if check(t, err); !m.Exists(ctx, "user") {
						t.Error("the slow request has no session")
					}
					browse(renew)
				})
				if saves {
					slow = m.LoadAndSave(slow)
				}
				if browse(slow); m.Exists(load(token), "user") == saves {
					t.Errorf("want logged out = %v", saves)
				}
			})
		})
	}
}

func TestIterateActsOnTheListedSession(t *testing.T) {
	for _, hash := range []bool{false, true} {
		t.Run(fmt.Sprint("hashed ", hash), func(t *testing.T) {
			withLogin(t, hash, func(t *testing.T, m *scs.SessionManager, token string, load func(string) context.Context) {
				var stored string
				check(t, m.Iterate(t.Context(), func(ctx context.Context) error {
					stored = m.Token(ctx)
					m.Put(ctx, "user", "guest")
					_, _, err := m.Commit(ctx)
					return err
				}))
				if user := m.GetString(load(token), "user"); user != "guest" {
					t.Errorf("after Commit, the user is %q", user)
				}
				if hash && m.Exists(load(stored), "user") {
					t.Error("the stored key works as a cookie")
				}
				check(t, m.Iterate(t.Context(), m.Destroy))
				if m.Exists(load(token), "user") {
					t.Error("after Destroy, the login goes on")
				}
			})
		})
	}
}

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
