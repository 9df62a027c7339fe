package replkvcertmagic

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"
	"golang.org/x/net/idna"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// ErrLockLost means that a lock could not be renewed in time, so another server may hold it.
var ErrLockLost = errors.New("the lock was lost")

// lockConfig has the time for which a dead holder blocks the others. It is long enough for the
// election of a leader.
var lockConfig = concurrency.LockConfig{TTL: 8 * time.Second}

// locks are those of one Storage. Callers with the same name take turns here, so that Unlock cannot
// release another's lock.
type locks struct {
	mu      sync.Mutex // also protects the fields of each lock
	held    map[string]*lock
	orphans draft // keys that were held back at Unlock, and whose certificates may still follow

	hadECH atomic.Bool // echLock has been held, so the server has started
}

type lock struct {
	*concurrency.Lock               // nil while it is being acquired
	free              chan struct{} // closed by Unlock
	reported          bool          // RenewLockLease has returned its loss
	draft, unsaved    draft         // of a site: the order that is being stored, and one that has failed

	hello       *tls.ClientHelloInfo // the handshake that has taken the lock, or nil
	minRevision kv.Revision          // older versions in memory may lack the writes of the previous holder
}

// register returns a new entry for a name. If there is one already, it returns that and false.
func (l *locks) register(name string) (*lock, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other := l.held[name]; other != nil {
		return other, false
	}
	l.held[name] = &lock{free: make(chan struct{})}
	return l.held[name], true
}

// settle records the result of an attempt to acquire a registered lock, which is nil after a
// failure.
func (s *Storage) settle(ctx context.Context, name string, acquired *concurrency.Lock) {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	if entry := s.locks.held[name]; acquired != nil {
		entry.Lock = acquired
		entry.hello = handshake(ctx)
		entry.minRevision = s.firstUnder(acquired)
	} else {
		close(entry.free)
		delete(s.locks.held, name)
	}
}

// firstUnder returns the lowest revision of a version that was read under a lock that has just been
// acquired.
func (s *Storage) firstUnder(acquired *concurrency.Lock) kv.Revision {
	newest, _ := s.memory.revisions()
	return max(kv.Revision(acquired.Token()), newest+1)
}

// cover reports whether the caller of a read may hold a lock. A handshake holds only those that it
// has taken, and the holder of a site's lock reads no other site. One that updates ARI reads only
// metadata there. If the caller may have lost the lock of the file's site, least is that of the
// lock.
func (l *locks) cover(ctx context.Context, file string) (held bool, minRevision kv.Revision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hello, site := handshake(ctx), l.ofSite(file)
	for name, entry := range l.held {
		switch {
		case entry.Lock == nil, hello != nil && hello != entry.hello:
		case entry != site && serving(file) && strings.HasPrefix(name, issueLock):
		case serving(file) && path.Ext(file) != ".json" && strings.HasPrefix(name, ariLock):
		case entry.Err() == nil:
			return true, 0
		case entry == site:
			minRevision = entry.minRevision
		}
	}
	return false, minRevision
}

// ofSite returns the lock that is held for a file certificates/ISSUER/SITE/..., or nil. The caller
// holds mu.
func (l *locks) ofSite(file string) *lock {
	if parts := strings.Split(file, "/"); len(parts) >= 3 && parts[0] == "certificates" {
		for name, entry := range l.held {
			if site, issues := strings.CutPrefix(name, issueLock); issues && entry.Lock != nil && certmagic.StorageKeys.Safe(site) == parts[2] {
				return entry
			}
		}
	}
	return nil
}

// oneSpelling returns the name of a site's lock in Punycode, which certmagic uses for its files,
// but not for the lock.
func oneSpelling(name string) string {
	if site, issues := strings.CutPrefix(name, issueLock); issues {
		if ascii, err := idna.ToASCII(site); err == nil {
			return issueLock + ascii
		}
	}
	return name
}

// guards returns the conditions for a deletion below certificates/. After the loss of a lock,
// certmagic may have decided on it from an outdated copy.
func (l *locks) guards(file string) (guards []kv.Compare) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range []*lock{l.ofSite(file), l.held[cleanLock]} {
		if entry != nil && entry.Lock != nil && within(file, "certificates") {
			guards = append(guards, entry.IsOwner())
		}
	}
	return guards
}

func lockName(name string) string { return "locks/" + url.PathEscape(name) }

// Lock waits for a lock, and for the quorum. If its holder dies, a lock is free after 8 s.
//
// Caddy takes two locks under a mutex that reloads or handshakes need: that of the cleaner, and
// after its start that of ECH. Without a quorum, these fail after 5 s.
func (s *Storage) Lock(ctx context.Context, name string) error {
	name = oneSpelling(name)
	defer s.watch("lock", name)()
	for other, own := s.locks.register(name); !own; other, own = s.locks.register(name) {
		select {
		case <-other.free:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	var acquired *concurrency.Lock
	call := s.quorum.await
	if name == cleanLock || (name == echLock && s.locks.hadECH.Load()) {
		call = s.quorum.once
	}
	err := call(ctx, func(ctx context.Context) (err error) {
		acquired, err = concurrency.Acquire(ctx, s.store, lockName(name), lockConfig)
		return err
	})
	if name == echLock && err == nil {
		s.locks.hadECH.Store(true)
	}
	s.settle(ctx, name, acquired)
	return err
}

// TryLock returns false if another caller holds the lock. Without a quorum, it returns an error.
func (s *Storage) TryLock(ctx context.Context, name string) (bool, error) {
	name = oneSpelling(name)
	if _, own := s.locks.register(name); !own {
		return false, nil
	}
	defer s.watch("trylock", name)()
	acquired, err := concurrency.TryAcquire(ctx, s.store, lockName(name), lockConfig)
	s.settle(ctx, name, acquired)
	if errors.Is(err, concurrency.ErrLocked) {
		return false, nil
	}
	return err == nil, err
}

// Unlock releases a lock. That of a lost lock succeeds, too.
func (s *Storage) Unlock(ctx context.Context, name string) error {
	name = oneSpelling(name)
	s.locks.mu.Lock()
	entry := s.locks.held[name]
	if entry == nil || entry.Lock == nil {
		s.locks.mu.Unlock()
		return fmt.Errorf("lock %q: %w", name, concurrency.ErrNotHeld)
	}
	held, rest := entry.Lock, entry.draft
	delete(s.locks.held, name)
	if len(rest) == 1 {
		maps.Copy(s.locks.orphans, rest)
	}
	s.locks.mu.Unlock()
	defer close(entry.free)
	defer s.watch("unlock", name)()
	return errors.Join(s.saveRest(ctx, rest), release(ctx, held))
}

func release(ctx context.Context, held *concurrency.Lock) error {
	if err := held.Release(ctx); !errors.Is(err, concurrency.ErrSessionEnded) {
		return err
	}
	return nil
}

// ReleaseLocks lets other servers have all locks of this Storage at once. Call it before you close
// the store. Their holders must still call Unlock.
func (s *Storage) ReleaseLocks(ctx context.Context) (err error) {
	var all []*concurrency.Lock
	s.locks.mu.Lock()
	for _, entry := range s.locks.held {
		if entry.Lock != nil {
			all = append(all, entry.Lock)
		}
	}
	s.locks.mu.Unlock()
	for _, held := range all {
		err = errors.Join(err, release(ctx, held))
	}
	return err
}

// RenewLockLease ignores the duration, because a lock is renewed until Unlock. It returns
// ErrLockLost if that has failed.
//
// After that error, certmagic calls it again for weeks, and never Lock. So each further call tries
// to take the lock again. certmagic then checks whether its work is still needed.
func (s *Storage) RenewLockLease(ctx context.Context, name string, _ time.Duration) error {
	name = oneSpelling(name)
	s.locks.mu.Lock()
	entry := s.locks.held[name]
	var seen lock
	if entry != nil {
		seen = *entry
	}
	s.locks.mu.Unlock()
	if seen.Lock == nil {
		return fmt.Errorf("lock %q: %w", name, concurrency.ErrNotHeld)
	}
	if seen.Err() == nil {
		if res, err := s.store.Txn(ctx, kv.Txn{If: []kv.Compare{seen.IsOwner()}}); err != nil || res.Succeeded {
			return err
		}
	}
	var again *concurrency.Lock
	if seen.reported {
		seen.Release(ctx) // its key may still stand in the way; if this fails, so does the next step
		again, _ = concurrency.TryAcquire(ctx, s.store, lockName(name), lockConfig)
	}
	s.locks.mu.Lock()
	unlocked := s.locks.held[name] != entry
	entry.reported = again == nil
	if again != nil {
		entry.Lock, entry.minRevision = again, s.firstUnder(again)
	}
	s.locks.mu.Unlock()
	if again != nil && unlocked {
		again.Release(ctx)
	}
	if again == nil || unlocked {
		return fmt.Errorf("lock %q: %w", name, ErrLockLost)
	}
	return nil
}
