package replkvscs

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"sync"
	"time"
)

// listed remembers the tokens that All has returned.
//
// With HashTokenInStore, those tokens are hashes. Iterate takes them for cookies, so Destroy and Commit
// hash them a second time. Only a table can lead from that second hash back to the session. Find must not use
// the table, or a stored key would work as a cookie.
type listed struct {
	mu     sync.RWMutex
	byHash map[string]listedToken
}

type listedToken struct {
	token    string
	deadline time.Time
}

// add remembers a session.
func (l *listed) add(x session) {
	sum := sha256.Sum256([]byte(x.token))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byHash[base64.RawURLEncoding.EncodeToString(sum[:])] = listedToken{x.token, x.deadline}
}

// prune forgets the sessions that have ended long ago. A slow Iterate may still write a more recent one.
func (l *listed) prune() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byHash, func(_ string, t listedToken) bool { return time.Since(t.deadline) > minLogout })
}

// meant returns the token of the session that a write is for.
func (l *listed) meant(token string) string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if t, ok := l.byHash[token]; ok {
		return t.token
	}
	return token
}
