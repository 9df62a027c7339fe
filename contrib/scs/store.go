// Package replkvscs keeps the sessions of github.com/alexedwards/scs/v2 in a replkv store:
//
//	sessions := scs.New()
//	sessions.Store = replkvscs.New(replkv.Sub(db, "sessions/"))
//
// All replicas see a login or a logout as soon as its request has been answered.
package replkvscs

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv/kv"
)

// A session's key is its token. Its value is the deadline in RFC 3339, a line feed, and the data. The key's TTL only frees the
// space, because it does not count the time that the store is down. Delete replaces the value by loggedOut.
const loggedOut = "logged out"

const (
	// leastLogout is how long a logout is remembered at least. With an idle timeout, a request can commit a session after its stored deadline.
	leastLogout = 24 * time.Hour
	// longestToken is far above the 43 bytes of scs's tokens, and far below the limit for keys.
	longestToken = 512
	// neighbours is how many sessions a commit without a TTL looks at, to delete those that have ended.
	neighbours = 8
)

// Store implements scs.Store, scs.CtxStore, scs.IterableStore and scs.IterableCtxStore. It is safe for concurrent use.
type Store struct{ keys kv.KV }

// New returns a Store that uses all keys of a store, such as a Sub of a *replkv.DB or of a *client.Client.
func New(keys kv.KV) *Store { return &Store{keys} }

func valid(token string) bool { return token != "" && len(token) <= longestToken }

// decode returns a zero deadline for a logout, and for a value that is no session.
func decode(value []byte) (deadline time.Time, data []byte) {
	head, data, _ := bytes.Cut(value, []byte("\n"))
	if deadline.UnmarshalText(head) != nil {
		return time.Time{}, nil
	}
	return deadline, data
}

// FindCtx returns the data of a session whose deadline has not passed, by this machine's clock.
func (s *Store) FindCtx(ctx context.Context, token string) (data []byte, found bool, err error) {
	if !valid(token) {
		return nil, false, nil
	}
	item, err := s.keys.Get(ctx, token)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return nil, false, err
	}
	if deadline, data := decode(item.Value); time.Now().Before(deadline) {
		return data, true, nil
	}
	return nil, false, nil
}

// CommitCtx saves a session until expiry. It does nothing for a token that has been deleted, so that a request that was in
// flight cannot undo a logout.
func (s *Store) CommitCtx(ctx context.Context, token string, data []byte, expiry time.Time) error {
	ttl := min(max(time.Until(expiry), 0), kv.MaxLongLeaseTTL-kv.MinLeaseTTL) + kv.MinLeaseTTL
	if latest := time.Now().Add(ttl); expiry.After(latest) { // RFC 3339 ends with the year 9999
		expiry = latest
	}
	set := kv.SetOp(token, append([]byte(expiry.UTC().Format(time.RFC3339Nano)+"\n"), data...))
	commit := func(ttl time.Duration) error {
		set.TTL = ttl
		_, err := s.keys.Txn(ctx, kv.Txn{If: []kv.Compare{kv.ValueIs(token, []byte(loggedOut))}, Else: []kv.Op{set}})
		return err
	}
	err := commit(ttl)
	if ttl > kv.MaxLeaseTTL && (errors.Is(err, kv.ErrInvalidArgument) || errors.Is(err, kv.ErrUpgradeNeeded)) { // the server allows no long leases
		if err = commit(0); err == nil {
			s.sweep(ctx, token)
		}
	}
	return err
}

// sweep deletes the ended sessions without a TTL among the neighbours of a token. Tokens are random, so
// each new session looks at others. A failure leaves them to a later sweep.
func (s *Store) sweep(ctx context.Context, token string) {
	for item, err := range s.keys.Scan(ctx, kv.All().After(token), kv.Limit(neighbours)) {
		// The margin keeps one machine's wrong clock from ending the sessions of all.
		if deadline, _ := decode(item.Value); err == nil && item.Lease == 0 && !deadline.IsZero() && time.Since(deadline) > leastLogout {
			s.keys.Delete(ctx, item.Key, kv.IfRevision(item.ModRevision))
		}
	}
}

// DeleteCtx ends a session. The token stays unusable until the session's deadline, but at least for a day and at most for 30.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	if !valid(token) {
		return nil
	}
	item, err := s.keys.Get(ctx, token)
	if err != nil && !errors.Is(err, kv.ErrNotFound) || string(item.Value) == loggedOut {
		return err
	}
	deadline, _ := decode(item.Value)
	_, err = s.keys.Set(ctx, token, []byte(loggedOut), kv.TTL(min(max(time.Until(deadline), leastLogout), kv.MaxLeaseTTL)))
	if errors.Is(err, kv.ErrQuota) || errors.Is(err, kv.ErrOverloaded) { // the session must end even if the store has no room to remember that
		_, deleteErr := s.keys.Delete(ctx, token)
		return errors.Join(err, deleteErr)
	}
	return err
}

// AllCtx returns the data of all sessions that have not ended, by token.
func (s *Store) AllCtx(ctx context.Context) (map[string][]byte, error) {
	all := map[string][]byte{}
	for item, err := range s.keys.Scan(ctx, kv.All()) {
		if err != nil {
			return nil, err
		}
		if deadline, data := decode(item.Value); time.Now().Before(deadline) {
			all[item.Key] = data
		}
	}
	return all, nil
}

// Find is like FindCtx, with the store's own timeout.
func (s *Store) Find(token string) (data []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// Commit is like CommitCtx, with the store's own timeout.
func (s *Store) Commit(token string, data []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, data, expiry)
}

// Delete is like DeleteCtx, with the store's own timeout.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }

// All is like AllCtx, with the store's own timeout.
func (s *Store) All() (map[string][]byte, error) { return s.AllCtx(context.Background()) }
