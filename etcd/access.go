package etcd

import (
	"cmp"
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
)

// may returns an error unless the access is permitted both by the application and by etcd's users
// and roles.
func (s *server) may(ctx context.Context, kind replkv.AccessKind, op string, ranges ...replkv.Range) error {
	a := replkv.Access{Kind: kind, Op: op, Ranges: ranges}
	if err := s.ask(ctx, a); err != nil {
		return err
	}
	return grpcError(ctx, s.guard.may(ctx, a))
}

// ask returns an error unless the application permits the access.
func (s *server) ask(ctx context.Context, a replkv.Access) error {
	if s.Authorize == nil || isCleanup(ctx) {
		return nil
	}
	if asked, ok := ctx.Value(askedKey{}).(*atomic.Bool); ok {
		asked.Store(true)
	}
	if s.Authorize(ctx, a) != nil {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

type askedKey struct{}

// authorized runs a method. If the method returns without asking the application, for example
// because the request is invalid, authorized asks, so that a refused caller receives nothing but
// the refusal.
func (s *server) authorized(ctx context.Context, op string, method func(context.Context) error) error {
	if s.Authorize == nil {
		return method(ctx)
	}
	var asked atomic.Bool
	err := method(context.WithValue(ctx, askedKey{}, &asked))
	if asked.Load() {
		return err
	}
	return cmp.Or(s.ask(ctx, replkv.Access{Kind: replkv.AccessRead, Op: op}), err)
}

// still rechecks the permissions for a read after the data has been read. The permissions are then
// at least as recent as the data, even if this member had to catch up first.
func (s *server) still(ctx context.Context, op string, ranges ...replkv.Range) error {
	return grpcError(ctx, s.guard.may(ctx, replkv.Access{Kind: replkv.AccessRead, Op: op, Ranges: ranges}))
}

// permit is a watch's permission to read its keys. A member that lags behind may accept a watch of
// a user who has been deleted, so the permission is checked again whenever the users have changed.
type permit struct {
	guard   *guard
	keys    replkv.Range
	user    string          // "" if authentication was disabled when the watch began
	checked replkv.Revision // users.changed at the latest check
}

func (g *guard) permit(ctx context.Context, keys replkv.Range) (*permit, error) {
	u, err := g.users(ctx, replkv.Local())
	if err != nil {
		return nil, err
	}
	p := &permit{guard: g, keys: keys, checked: u.changed}
	if !u.IsAuthEnabled() {
		return p, nil
	}
	caller, err := u.caller(ctx)
	if err != nil {
		return nil, err
	}
	p.user = caller.Username
	return p, p.check(u)
}

// covers returns an error unless the watch may deliver the change.
func (p *permit) covers(ctx context.Context, c replkv.Change) error {
	if c.Progress {
		return nil
	}
	u, err := p.guard.since(ctx, c.Revision)
	if err != nil || u.changed <= p.checked {
		return err
	}
	p.checked = u.changed
	return p.check(u)
}

// check uses the user's name and not the token, so that a new password does not end a watch.
func (p *permit) check(u *users) error {
	return u.permits(&auth.AuthInfo{Username: p.user, Revision: u.Revision()}, replkv.Access{Kind: replkv.AccessRead, Ranges: []replkv.Range{p.keys}})
}

// mayLease requires write access to the keys attached to a lease, because they are deleted when the
// lease ends. Attaching another key requires the same access; see replkv.Authorize.
func (s *server) mayLease(ctx context.Context, op string, id int64) error {
	if id <= 0 {
		return nil
	}
	if s.Authorize != nil {
		allows := func(a replkv.Access) bool { return s.ask(ctx, a) == nil }
		keys, err := s.store.LeaseKeysToCheck(ctx, replkv.LeaseID(id), op, allows)
		if err != nil {
			return grpcError(ctx, err)
		}
		if err := s.ask(ctx, replkv.Access{Kind: replkv.AccessWrite, Op: op, Ranges: keys}); err != nil {
			return err
		}
	}
	return grpcError(ctx, s.guard.mayLease(ctx, replkv.LeaseID(id)))
}

// mayLease returns an error unless the caller may write all keys of a lease. It reads one key for
// each of the caller's permissions, so its cost does not depend on the size of the lease.
func (g *guard) mayLease(ctx context.Context, id replkv.LeaseID) error {
	u, err := g.users(ctx, replkv.MaxStaleness(maxUsersAge))
	if err != nil || u.may(ctx, replkv.Access{Kind: replkv.AccessAdmin}) == nil {
		return err
	}
	if u, err = g.users(ctx); err != nil { // also waits until this member knows all keys of the lease
		return err
	}
	if u.may(ctx, replkv.Access{Kind: replkv.AccessAdmin}) == nil {
		return nil
	}
	caller, err := u.caller(ctx)
	for from := ""; err == nil; {
		var key string
		if key, err = bridge.Of(g.db).NextLeaseKey(ctx, id, from); key == "" {
			break
		}
		r := u.writableFrom(caller.Username, key)
		err = u.permits(caller, replkv.Access{Kind: replkv.AccessWrite, Ranges: []replkv.Range{r}})
		_, to, open := r.Bounds()
		from = max(to, key+"\x00")
		if open {
			break
		}
	}
	return err
}

// writableFrom returns the longest range that begins with key and lies within one of the user's
// permissions to write. If there is none, it returns the key alone.
func (u *users) writableFrom(user, key string) replkv.Range {
	longest, end := replkv.Key(key), key
	for _, role := range u.table.Users[user].GetRoles() {
		for _, p := range u.table.Roles[role].GetKeyPermission() {
			switch to := string(p.RangeEnd); {
			case p.PermType == authpb.Permission_READ || string(p.Key) > key:
			case to == "\x00":
				return replkv.From(key)
			case to > end:
				longest, end = replkv.Between(key, to), to
			}
		}
	}
	return longest
}

func keyRanges(keys []string) []replkv.Range {
	out := make([]replkv.Range, len(keys))
	for i, k := range keys {
		out[i] = replkv.Key(k)
	}
	return out
}
