package replkvcaddy

import (
	"context"
	"fmt"
	"time"

	"github.com/caddyserver/certmagic"

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
)

// storage passes each call to the cluster's current storage.
type storage struct{ c *cluster }

var (
	_ certmagic.TryLocker        = storage{}
	_ certmagic.LockLeaseRenewer = storage{}
)

func (storage) String() string { return "replkv" }

// call runs do with a context that also ends when Caddy stops.
func (s storage) call(ctx context.Context, do func(context.Context, *replkvcertmagic.Storage) error) error {
	current, err := s.c.storage()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.c.life, cancel)()
	return do(ctx, current)
}

func (s storage) Store(ctx context.Context, key string, value []byte) error {
	return s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error { return at.Store(ctx, key, value) })
}

func (s storage) Delete(ctx context.Context, key string) error {
	return s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error { return at.Delete(ctx, key) })
}

func (s storage) Load(ctx context.Context, key string) (value []byte, err error) {
	err = s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		value, err = at.Load(ctx, key)
		return err
	})
	return value, err
}

func (s storage) Exists(ctx context.Context, key string) (exists bool) {
	return s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		exists = at.Exists(ctx, key)
		return nil
	}) == nil && exists
}

func (s storage) List(ctx context.Context, path string, recursive bool) (keys []string, err error) {
	err = s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		keys, err = at.List(ctx, path, recursive)
		return err
	})
	return keys, err
}

func (s storage) Stat(ctx context.Context, key string) (info certmagic.KeyInfo, err error) {
	err = s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		info, err = at.Stat(ctx, key)
		return err
	})
	return info, err
}

func (s storage) Lock(ctx context.Context, name string) error {
	return s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		err := at.Lock(ctx, name)
		if err == nil {
			s.holder(name, at)
		}
		return err
	})
}

func (s storage) TryLock(ctx context.Context, name string) (ok bool, err error) {
	err = s.call(ctx, func(ctx context.Context, at *replkvcertmagic.Storage) error {
		if ok, err = at.TryLock(ctx, name); ok {
			s.holder(name, at)
		}
		return err
	})
	return ok, err
}

// holder records where a lock is held, or with nil that it is not. It returns the previous record.
func (s storage) holder(name string, at *replkvcertmagic.Storage) *replkvcertmagic.Storage {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	previous := s.c.locks[name]
	if s.c.locks[name] = at; at == nil {
		delete(s.c.locks, name)
	}
	return previous
}

func (s storage) Unlock(ctx context.Context, name string) error {
	if at := s.holder(name, nil); at != nil {
		return at.Unlock(ctx, name)
	}
	return nil // Destruct or RenewLockLease has released it
}

// RenewLockLease also moves a lock to the current storage, after the member has stopped or started.
func (s storage) RenewLockLease(ctx context.Context, name string, d time.Duration) error {
	return s.call(ctx, func(ctx context.Context, current *replkvcertmagic.Storage) error {
		s.c.mu.Lock()
		at := s.c.locks[name]
		s.c.mu.Unlock()
		if at == current {
			return at.RenewLockLease(ctx, name, d)
		}
		s.Unlock(ctx, name) // if this fails, the lock expires
		if ok, err := s.TryLock(ctx, name); ok || err != nil {
			return err
		}
		return fmt.Errorf("lock %q: %w", name, replkvcertmagic.ErrLockLost)
	})
}
