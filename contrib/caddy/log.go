package replkvcaddy

import (
	"context"
	"log/slog"
	"math"

	"github.com/caddyserver/caddy/v2"
	"go.uber.org/zap/exp/zapslog"
)

// logger writes to Caddy's default log. It finds that anew for each line, because the member
// outlives the configuration that has started it.
var logger = slog.New(lateHandler(func() slog.Handler {
	return zapslog.NewHandler(caddy.Log().Core(), zapslog.WithName("storage.replkv"), zapslog.AddStacktraceAt(math.MaxInt))
}))

type lateHandler func() slog.Handler

func (h lateHandler) Enabled(ctx context.Context, l slog.Level) bool  { return h().Enabled(ctx, l) }
func (h lateHandler) Handle(ctx context.Context, r slog.Record) error { return h().Handle(ctx, r) }

func (h lateHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return lateHandler(func() slog.Handler { return h().WithAttrs(attrs) })
}

func (h lateHandler) WithGroup(name string) slog.Handler {
	return lateHandler(func() slog.Handler { return h().WithGroup(name) })
}
