package lifecycle

import (
	"context"
	"log/slog"
	"strings"
)

// watchedLog makes each line of a process's log an event.
type watchedLog struct {
	slog.Handler
	p *process
}

func (l watchedLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (l watchedLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return watchedLog{l.Handler.WithAttrs(attrs), l.p}
}

func (l watchedLog) Handle(ctx context.Context, r slog.Record) error {
	if l.p.dead() {
		return nil
	}
	err, s := l.Handler.Handle(ctx, r), l.p.site
	switch {
	case strings.Contains(r.Message, "archive may lack writes"):
		l.p.warned.Store(true)
	case r.Message == "restored from the archive":
		s.Count(countRestores)
		s.Note("%s has restored the archive", l.p.id)
	}
	s.notice(l.p, "log: "+r.Message)
	return err
}
