package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/replkv/replkv"
)

// Session is what the server knows about a user who is logged in.
type Session struct{ User string }

func sessions(db *replkv.DB) replkv.Table[Session] {
	return replkv.Table[Session]{Store: db, Prefix: "sessions/"}
}

// Login begins a session. The browser keeps its id in a cookie.
func Login(ctx context.Context, db *replkv.DB, user string) (id string, err error) {
	id = rand.Text()
	_, err = sessions(db).Set(ctx, id, Session{User: user}, replkv.TTL(30*time.Minute))
	return id, err
}

// Logout ends a session.
func Logout(ctx context.Context, db *replkv.DB, id string) error {
	_, err := sessions(db).Delete(ctx, id)
	return err
}

// ErrLoggedOut means that the user has to log in again.
var ErrLoggedOut = errors.New("not logged in")

// Visit returns and renews the session that a request belongs to. It returns ErrLoggedOut if the
// session has ended.
func Visit(ctx context.Context, db *replkv.DB, id string) (Session, error) {
	if id == "" || len(id) > 100 { // the browser can send anything
		return Session{}, ErrLoggedOut
	}
	s, err := sessions(db).Get(ctx, id)
	if err == nil {
		_, err = db.KeepAliveOnce(ctx, s.Lease)
	}
	if errors.Is(err, replkv.ErrNotFound) || errors.Is(err, replkv.ErrLeaseNotFound) { // expired, or logged out since Get
		return Session{}, ErrLoggedOut
	}
	return s.Value, err
}
