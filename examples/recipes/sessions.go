package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/replkv/replkv"
)

// Session is what the server knows about a user who is logged in.
type Session struct {
	User string
	// Ends tells Visit when to renew the session. It also ends one that a restore has brought back.
	Ends time.Time
}

// idle is how long a session lasts without a request.
const idle = 30 * time.Minute

func sessions(db *replkv.DB) replkv.Table[Session] {
	return replkv.Table[Session]{Store: db, Prefix: "sessions/"}
}

// Login begins a session. The browser keeps its id in a cookie.
//
// If the store refuses the write, the user is not logged in.
func Login(ctx context.Context, db *replkv.DB, user string) (id string, err error) {
	id = rand.Text()
	_, err = sessions(db).Set(ctx, id, Session{User: user, Ends: time.Now().Add(idle)}, replkv.TTL(idle))
	return id, err
}

// Logout ends a session.
//
// It works above the quota. If it returns an error, the session may still be valid.
func Logout(ctx context.Context, db *replkv.DB, id string) error {
	_, err := sessions(db).Delete(ctx, id)
	return err
}

// ErrLoggedOut means that the user has to log in again.
var ErrLoggedOut = errors.New("not logged in")

// Visit returns and renews the session that a request belongs to. It returns ErrLoggedOut if the
// session has ended.
//
// If the store refuses the renewal, Visit returns the session together with the error, and the session keeps its old
// deadline. So after ErrQuota, you can still serve the request.
func Visit(ctx context.Context, db *replkv.DB, id string) (Session, error) {
	if id == "" || len(id) > 100 { // the browser can send anything
		return Session{}, ErrLoggedOut
	}
	s, err := sessions(db).Get(ctx, id)
	if errors.Is(err, replkv.ErrNotFound) || (err == nil && time.Now().After(s.Value.Ends)) {
		return Session{}, ErrLoggedOut
	}
	if err == nil && time.Until(s.Value.Ends) < idle-time.Minute { // at most one write a minute
		s.Value.Ends = time.Now().Add(idle)
		_, err = sessions(db).Set(ctx, id, s.Value, replkv.TTL(idle), replkv.IfRevision(s.ModRevision))
	}
	if errors.Is(err, replkv.ErrConflict) { // renewed or logged out since Get
		return Visit(ctx, db, id)
	}
	return s.Value, err
}
