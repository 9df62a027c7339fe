package consensus

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/rpc/dial"
)

// raftLogger implements hclog's interface on top of slog. It logs raft's Info messages at level
// Debug, to make this library's own messages easier to find.
type raftLogger struct {
	log  *slog.Logger
	name string
	args []any
	// stopping reports whether the member is shutting down. It may be nil.
	stopping func() bool
}

var _ hclog.Logger = raftLogger{}

// routine contains the warnings that raft logs in ordinary elections, while a member joins or catches up, and for
// every attempt to reach a member that is down. This library logs an unreachable peer only once.
var routine = map[string]bool{
	"failed to appendEntries to":                                 true,
	"failed to heartbeat to":                                     true,
	"failed to contact":                                          true,
	"failed to make requestVote RPC":                             true,
	"appendEntries rejected, sending older logs":                 true,
	"skipping application of old log":                            true,
	"rejecting vote request since we have a leader":              true,
	"rejecting pre-vote request since we have a leader":          true,
	"heartbeat timeout reached, starting election":               true,
	"peer has newer term, stopping replication":                  true,
	"Election timeout reached, restarting election":              true,
	"clearing log suffix":                                        true,
	"previous log term mis-match":                                true,
	"no known peers, aborting election":                          true,
	"not part of stable configuration, aborting election":        true,
	"rejecting vote request since our last term is greater":      true,
	"rejecting vote request since our last index is greater":     true,
	"rejecting pre-vote request since our last term is greater":  true,
	"rejecting pre-vote request since our last index is greater": true,
	"heartbeat timeout reached, not part of a stable configuration or a non-voter, not triggering a leader election": true,
	"failed to persist vote": true, // see voteStore; the log's guard reports disk errors
}

func (l raftLogger) emit(level slog.Level, msg string, args []any) {
	if l.isRoutine(msg, args) {
		level = slog.LevelDebug
	}
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "raft: "+msg, readable(args)...)
	}
}

// isRoutine reports whether a message is no sign of a fault, or of a fault that this library logs itself.
func (l raftLogger) isRoutine(msg string, args []any) bool {
	switch msg {
	case "failed to get previous log", "failed to get log": // after the second, a leader sends a snapshot; elsewhere raft panics
		return slices.ContainsFunc(args, isNotInLog)
	case "failed to contact quorum of nodes, stepping down": // expected if all members stop together
		return l.stopping != nil && l.stopping()
	}
	return routine[msg] || slices.ContainsFunc(args, isNoSpace)
}

// readable replaces the arguments that slog would print as Go structs, or with gRPC's wrapping.
func readable(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		switch v := arg.(type) {
		case raft.Server:
			args[i] = string(v.ID)
		case error:
			args[i] = dial.Plain(v)
		}
	}
	return args
}

// isNotInLog reports whether an argument says that the log lacks an entry. That is how a leader learns that a follower is behind.
func isNotInLog(arg any) bool {
	err, _ := arg.(error)
	return errors.Is(err, raft.ErrLogNotFound)
}

// isNoSpace reports whether an argument is a follower's refusal for lack of space, which this
// library logs only once.
func isNoSpace(arg any) bool {
	err, _ := arg.(error)
	return NoSpace(err)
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
	l.log, l.args = l.log.With(args...), append(slices.Clone(l.args), args...)
	return l
}
func (l raftLogger) SetLevel(hclog.Level)  {}
func (l raftLogger) GetLevel() hclog.Level { return hclog.Debug }
func (l raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return log.New(io.Discard, "", 0)
}
func (l raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer { return io.Discard }
