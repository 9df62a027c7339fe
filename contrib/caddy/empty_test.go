package replkvcaddy

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/kv"
)

// A member that has not joined or been restored must count as no answer, so a handshake's Load must
// wait.
func TestEmptyMemberIsNoAnswer(t *testing.T) {
	s := newServers(t, 3)[0]
	ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), certmagic.ClientHelloInfoCtxKey, new(tls.ClientHelloInfo)), 4*time.Second)
	defer cancel()
	_, err := s.Load(ctx, siteKey)
	rev, err2 := switching{s.c}.Revision(t.Context(), kv.Local())
	if errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a false miss: %v; the copy has revision %d, %v", err, rev, err2)
	}
}
