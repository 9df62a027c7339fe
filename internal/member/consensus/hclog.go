package consensus

import (
	"context"
	"io"
	"log"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// raftLogger implements hclog's interface on top of slog. It logs raft's Info messages at level
// Debug, to make this library's own messages easier to find.
type raftLogger struct {
	log  *slog.Logger
	name string
	args []any
}

var _ hclog.Logger = raftLogger{}

// routine contains messages that raft logs for every attempt to reach a member that is down. This
// library logs an unreachable peer only once.
var routine = map[string]bool{
	"failed to appendEntries to":                        true,
	"failed to heartbeat to":                            true,
	"failed to contact":                                 true,
	"failed to make requestVote RPC":                    true,
	"appendEntries rejected, sending older logs":        true,
	"skipping application of old log":                   true,
	"rejecting vote request since we have a leader":     true,
	"rejecting pre-vote request since we have a leader": true,
	"heartbeat timeout reached, starting election":      true,
	"peer has newer term, stopping replication":         true,
	"Election timeout reached, restarting election":     true,
	"failed to persist vote":                            true, // see voteStore; the log's guard reports disk errors
}

func (l raftLogger) emit(level slog.Level, msg string, args []any) {
	if routine[msg] || slices.ContainsFunc(args, isNoRoom) {
		level = slog.LevelDebug
	}
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "raft: "+msg, args...)
	}
}

// isNoRoom reports whether an argument is a follower's refusal for lack of space, which this library logs only once.
func isNoRoom(arg any) bool {
	err, _ := arg.(error)
	return NoRoom(err)
}

func slogLevel(level hclog.Level) slog.Level {
	switch {
	case level >= hclog.Error:
		return slog.LevelError
	case level == hclog.Warn:
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

func (l raftLogger) Log(level hclog.Level, msg string, args ...any) {
	l.emit(slogLevel(level), msg, args)
}
func (l raftLogger) Trace(string, ...any)           {}
func (l raftLogger) Debug(msg string, args ...any)  { l.emit(slog.LevelDebug, msg, args) }
func (l raftLogger) Info(msg string, args ...any)   { l.emit(slog.LevelDebug, msg, args) }
func (l raftLogger) Warn(msg string, args ...any)   { l.emit(slog.LevelWarn, msg, args) }
func (l raftLogger) Error(msg string, args ...any)  { l.emit(slog.LevelError, msg, args) }
func (l raftLogger) IsTrace() bool                  { return false }
func (l raftLogger) IsDebug() bool                  { return l.log.Enabled(context.Background(), slog.LevelDebug) }
func (l raftLogger) IsInfo() bool                   { return l.IsDebug() }
func (l raftLogger) IsWarn() bool                   { return l.log.Enabled(context.Background(), slog.LevelWarn) }
func (l raftLogger) IsError() bool                  { return l.log.Enabled(context.Background(), slog.LevelError) }
func (l raftLogger) ImpliedArgs() []any             { return l.args }
func (l raftLogger) Name() string                   { return l.name }
func (l raftLogger) Named(name string) hclog.Logger { l.name = name; return l }
func (l raftLogger) ResetNamed(name string) hclog.Logger {
	l.name = name
	return l
}
func (l raftLogger) With(args ...any) hclog.Logger {
	return raftLogger{log: l.log.With(args...), name: l.name, args: append(slices.Clone(l.args), args...)}
}
func (l raftLogger) SetLevel(hclog.Level)  {}
func (l raftLogger) GetLevel() hclog.Level { return hclog.Debug }
func (l raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return log.New(io.Discard, "", 0)
}
func (l raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer { return io.Discard }
