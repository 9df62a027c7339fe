// Package certificate watches the certificate that a member presents to its peers. It warns if they
// will refuse it, and before it expires.
package certificate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/rpc/renewal"
	"github.com/replkv/replkv/transport"
)

// Watch keeps what is known about the certificate.
type Watch struct {
	id       string // of the member
	settings Settings
	log      *slog.Logger
	failing  *failing.Board

	mu      sync.Mutex // guards the fields below
	expires time.Time
	warning time.Duration
	fault   string
	others  []*Watch
}

// NewWatch returns a Watch that knows nothing yet.
func NewWatch(id string, s Settings, log *slog.Logger, board *failing.Board) *Watch {
	return &Watch{id: id, settings: s, log: log, failing: board}
}

// Expiry returns when the first certificate expires, and how long before that the warnings begin.
// Both are zero if there is none.
func (w *Watch) Expiry() (at time.Time, warning time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, warning = w.expires, w.warning
	for _, other := range w.others {
		if a, b := other.Expiry(); !a.IsZero() && (at.IsZero() || a.Before(at)) {
			at, warning = a, b
		}
	}
	return at, warning
}

// Fault returns why the other members will refuse the certificate, or "".
func (w *Watch) Fault() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault
}

// Check warns if the other members will refuse a certificate, and remembers the reason. It is not
// an error, because the files may be corrected while the member runs, and the others may trust more
// authorities.
func (w *Watch) Check(own *tls.Certificate) {
	why, err := "", w.settings.check(w.id, own)
	if err != nil {
		why = err.Error()
	}
	w.mu.Lock()
	old := w.fault
	w.fault = why
	w.mu.Unlock()
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	if err != nil && (old == "" || (old != why && invalid.Reason != x509.Expired)) { // that text contains the time
		w.log.Warn("the other members will refuse this member's certificate", "error", err)
	}
}

// Run checks the current certificate until ctx is done.
func (w *Watch) Run(ctx context.Context) {
	w.run(ctx, "the peer certificate", "the other members", "could not load the peer certificate")
}

// RunOther is like Run, for a certificate that the application presents. Expiry includes it.
func (w *Watch) RunOther(ctx context.Context, file string, cfg *tls.Config, cas func() *x509.CertPool) {
	other := NewWatch(w.id, Settings{TLS: cfg, CAs: cas, Insecure: true}, w.log.With("file", file), w.failing)
	w.mu.Lock()
	w.others = append(w.others, other)
	w.mu.Unlock()
	other.run(ctx, "a certificate", "callers", "could not load the TLS files for "+file)
}

const (
	// renewalTime is how long files may be invalid, because a renewal may write them one by one.
	renewalTime = time.Minute
	// recheckInvalid is how often such files are checked.
	recheckInvalid = 5 * time.Second
)

// run uses failure as its name on the board.
func (w *Watch) run(ctx context.Context, what, others, failure string) {
	var warned time.Time
	for ctx.Err() == nil {
		next := time.Minute
		own, err := w.settings.load(renewal.Probe)
		if invalid, ok := errors.AsType[*renewal.Error](err); ok {
			next = recheckInvalid
			if time.Since(invalid.Since) < renewalTime {
				err = nil
			}
		}
		w.failing.Report(failure, err)
		if cert := transport.Leaf(own); cert != nil {
			w.Check(own)
			expires := w.settings.expiry(cert)
			w.mu.Lock()
			w.expires, w.warning = expires, warnBefore(cert)
			w.mu.Unlock()
			left := time.Until(expires)
			switch {
			case left > warnBefore(cert):
			case time.Since(warned) < min(max(left/4, time.Minute), 24*time.Hour):
			case left > 0:
				warned = time.Now()
				w.log.Warn(what+" or its authority expires soon; renew it", "id", w.id, "expires", expires)
			default:
				warned = time.Now()
				w.log.Error(what+" or its authority has expired, so "+others+" reject it; renew it", "id", w.id, "expired", expires)
			}
			next = min(max(left/16, time.Second), next)
		}
		wait.Pause(ctx, nil, next)
	}
}
