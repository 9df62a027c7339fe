package replkvcertmagic

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"sync"
	"time"
)

// Caddy makes the root and the intermediate of its own authority without a lock: if NAME.crt is missing, it stores that file and then NAME.key. Servers that
// have waited for their first quorum would all do so in the same moment. So the server that gets the miss holds a lock until it has stored the key.

// makingTime is how long the others wait for a server that has got the miss.
const makingTime = 10 * time.Second

// authorities has a timer for each pair of files that this process is expected to make, by the name of its lock.
type authorities struct{ timers sync.Map }

// authorityLock returns the lock for a file of an authority, or "" for any other.
func authorityLock(name string) string {
	if ok, _ := path.Match("pki/authorities/*/*", name); ok && (path.Ext(name) == ".crt" || path.Ext(name) == ".key") {
		return sibling(name, "")
	}
	return ""
}

// loadMissing is Load after a miss of such a file.
func (s *Storage) loadMissing(ctx context.Context, name, lock string) ([]byte, error) {
	if _, own := s.making.timers.Load(lock); own {
		return s.load(ctx, name)
	}
	if err := s.Lock(ctx, lock); err != nil {
		return nil, failed("load", name, err)
	}
	content, err := s.load(ctx, name)
	if errors.Is(err, fs.ErrNotExist) && path.Ext(name) == ".crt" {
		s.making.timers.Store(lock, time.AfterFunc(makingTime, func() { s.made(lock) }))
	} else {
		s.Unlock(ctx, lock) // if this fails, the lock expires
	}
	return content, err
}

// made releases the lock of a pair, if this process holds it.
func (s *Storage) made(lock string) {
	if timer, own := s.making.timers.LoadAndDelete(lock); own {
		timer.(*time.Timer).Stop()
		ctx, cancel := context.WithTimeout(context.Background(), lastTry)
		defer cancel()
		s.Unlock(ctx, lock)
	}
}

// mayRenew returns an error if a new certificate of an existing authority would have to wait for the quorum. Caddy renews
// an intermediate while it starts, and goes on after an error. The check is a read, because a write that times out may still take effect without its key.
func (s *Storage) mayRenew(ctx context.Context, name, lock string) error {
	if _, own := s.making.timers.Load(lock); own || path.Base(name) != "intermediate.crt" {
		return nil
	}
	return s.quorum.attempt(ctx, probePatience, s.quorum.probe)
}
