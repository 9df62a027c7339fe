package asynclog

import (
	"context"
	"log/slog"
	"time"
)

const droppedText = "lines of the log were dropped, because it was blocked"

// Logger returns a logger that writes to log, but does not wait long for it. It returns log itself
// if that is such a logger. Callers must not change a value after they have logged it, because it
// may be formatted later.
func Logger(log *slog.Logger) *slog.Logger {
	to := log.Handler()
	if _, ok := to.(handler); ok {
		return log
	}
	return slog.New(handler{to, &queue{report: func(dropped int) {
		r := slog.NewRecord(time.Now(), slog.LevelWarn, droppedText, 0)
		r.Add("lines", dropped)
		to.Handle(context.Background(), r)
	}}})
}

// Flush waits for the lines of a Logger, or of one that is derived from it: for at most 5 s, and at
// most 1 s for one line. It ignores other loggers, and nil.
func Flush(log *slog.Logger) {
	if log == nil {
		return
	}
	if h, ok := log.Handler().(handler); ok {
		h.queue.flush()
	}
}

type handler struct {
	to    slog.Handler
	queue *queue
}

func (h handler) Enabled(ctx context.Context, l slog.Level) bool { return h.to.Enabled(ctx, l) }
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.to.WithAttrs(attrs), h.queue}
}
func (h handler) WithGroup(name string) slog.Handler { return handler{h.to.WithGroup(name), h.queue} }

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	h.queue.add(func() { h.to.Handle(ctx, r) }) // slog.Logger ignores the error, too
	return nil
}
