package replkvcertmagic_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/client"
	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
)

type tokenSource struct{ down atomic.Bool }

func (*tokenSource) RequireTransportSecurity() bool { return false }

func (s *tokenSource) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if s.down.Load() {
		return nil, errors.New("the issuer is down")
	}
	return nil, nil
}

func TestLoadOutlastsAFailingTokenSource(t *testing.T) {
	withServers(t, func(t *testing.T, c *servers) {
		var tokens tokenSource
		cfg := c.ClientConfig()
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithPerRPCCredentials(&tokens))
		remote, err := client.Dial(cfg)
		check(t, err)
		defer remote.Close()
		storage := replkvcertmagic.New(remote)
		check(t, storage.Store(t.Context(), "file", []byte("text")))
		tokens.down.Store(true)
		time.AfterFunc(time.Second, func() { tokens.down.Store(false) })
		if got, err := storage.Load(t.Context(), "file"); err != nil || string(got) != "text" {
			t.Errorf("Load has returned %q and %v, want the file", got, err)
		}
	})
}
