package gate

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
)

// A credential counts as in use for a little more than a day, so that the alert for a daily job
// stays on.
const warnEvery, inUseFor = 24 * time.Hour, 25 * time.Hour

// expiring tracks the credentials that are used in the last tenth of their life.
type expiring struct {
	log *slog.Logger

	mu     sync.Mutex
	byName map[string]lateUse
}

type lateUse struct {
	expires      time.Time // zero once it has been renewed
	used, warned time.Time
}

// use is called for each new connection, and once per interval for each open one.
func (e *expiring) use(r *secret.Rights) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	u, known := e.byName[r.Name]
	if now.Sub(u.used) > 2*interval { // the recorded credential has no connection left
		u.expires = time.Time{}
	}
	switch {
	case r.Ending(now) && (u.expires.IsZero() || !r.Expires.After(u.expires)):
		u.expires, u.used = r.Expires, now
		if now.Sub(u.warned) >= warnEvery {
			u.warned = now
			e.log.Warn("a credential in use expires soon; issue a new one with \"replkv secret issue\"", "credential", r.Name, "expires", r.Expires)
			maps.DeleteFunc(e.byName, func(_ string, u lateUse) bool { return now.Sub(u.used) > inUseFor })
		}
	case !known:
		return
	}
	e.byName[r.Name] = u
}

// Expiring implements replkv.Status.ExpiringCredentials.
func (g *Gate) Expiring() map[string]time.Time {
	g.expiring.mu.Lock()
	defer g.expiring.mu.Unlock()
	out := map[string]time.Time{}
	for name, u := range g.expiring.byName {
		if !u.expires.IsZero() && time.Since(u.used) <= inUseFor {
			out[name] = u.expires
		}
	}
	return out
}
