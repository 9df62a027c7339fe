// Package audit logs who has done what. Each line has the attributes "audit", which is its Kind,
// and "by". No line may contain a value or a password.
//
// Holders of the secret appear as CN=operator, but could make a certificate with any name.
// replkv-etcd adds the attribute user. For each caller, the same message is logged at most 30 times
// a minute, except for admin events and replkv's backups. Callers without a verified certificate
// share one such limit. On the application's own server, failed handshakes are not logged.
//
// Each DB has one [Log]. Its services, its parts and the module etcd write to it.
package audit

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/input"
)

// Kind is the value of the attribute "audit".
type Kind string

// These are the kinds of events.
const (
	Admin   Kind = "admin"   // a change to the cluster or its users; always logged
	Refused Kind = "refused" // a call or a handshake that was not allowed
	Bulk    Kind = "bulk"    // many keys were read or deleted
)

// ManyKeys is how many keys a call must return to count as Bulk.
const ManyKeys = 1000

// Each caller gets perPeriod lines of each message in a period, so that one caller's flood does not
// hide another. Callers without a verified certificate count as one, and so do all beyond
// maxBudgets.
const (
	period     = time.Minute
	perPeriod  = 30
	maxBudgets = 256
)

// maxText limits each attribute, because callers choose keys and names.
const maxText = 300

// Write logs an event without a limit on the rate.
func Write(ctx context.Context, log *slog.Logger, kind Kind, message string, args ...any) {
	level := slog.LevelInfo
	if kind == Refused {
		level = slog.LevelWarn
	}
	line := slices.Clone(args)
	if user, ok := ctx.Value(userKey{}).(func() string); ok && user() != "" {
		line = append(line, "user", user())
	}
	line = append(line, "by", By(ctx), "audit", string(kind))
	for i, arg := range line {
		switch arg.(type) {
		case string, error, fmt.Stringer: // a handler for JSON would not call String
			text := fmt.Sprint(arg)
			if i > 0 && (line[i-1] == "addr" || line[i-1] == "urls" || line[i-1] == "error") {
				text = input.HidePasswords(text)
			}
			line[i] = text
			if len(text) > maxText {
				line[i] = text[:maxText] + "..."
			}
		}
	}
	log.Log(ctx, level, message, line...)
}

// Log limits the rate of the events that callers can cause at will. A nil *Log logs nothing.
type Log struct {
	log   *slog.Logger
	begun chan struct{} // gets an element when a period begins

	mu   sync.Mutex
	used map[budget]int // events in this period
}

type budget struct {
	kind            Kind
	message, caller string
}

// New returns a Log. Its limits are renewed while Run runs.
func New(log *slog.Logger) *Log {
	return &Log{log: log, begun: make(chan struct{}, 1), used: map[budget]int{}}
}

// Record logs an event, or counts it if the caller has caused too many. message must be a constant.
func (l *Log) Record(ctx context.Context, kind Kind, message string, args ...any) {
	if l != nil && (kind == Admin || l.spend(budget{kind, message, verifiedName(ctx)})) {
		Write(ctx, l.log, kind, message, args...)
	}
}

func (l *Log) spend(b budget) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.used) == 0 {
		select {
		case l.begun <- struct{}{}:
		default:
		}
	}
	if l.used[b] == 0 && len(l.used) >= maxBudgets {
		b.caller = ""
	}
	l.used[b]++
	return l.used[b] <= perPeriod
}

// Run ends each period, and logs what was dropped in it. It does so once more when ctx is done.
func (l *Log) Run(ctx context.Context) {
	defer l.endPeriod()
	for {
		select {
		case <-l.begun:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(period):
			l.endPeriod()
		case <-ctx.Done():
			return
		}
	}
}

func (l *Log) endPeriod() {
	l.mu.Lock()
	used := maps.Clone(l.used)
	clear(l.used)
	l.mu.Unlock()
	for b, n := range used {
		if n <= perPeriod {
			continue
		}
		if b.caller == "" {
			b.caller = "various callers"
		}
		l.log.Warn("audit lines dropped", "dropped", n-perPeriod, "event", b.message, "by", b.caller, "audit", string(b.kind))
	}
}
