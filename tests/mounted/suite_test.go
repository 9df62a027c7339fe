package mounted

import (
	"testing"

	"github.com/replkv/replkv/internal/testkit/appserver"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestConformance(t *testing.T) {
	sweep.Heavy(t)
	kvtest.Run(t, func(t *testing.T) kv.KV {
		app := appserver.New(t)
		app.Serve(app.Server("app", replkvtest.Open(t), nil), "app:1")
		return app.Client("app:1")
	})
}
