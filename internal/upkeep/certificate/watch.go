// Package certificate watches the certificate that a member presents to its peers. It warns if they will
// refuse it, and before it expires.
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
	"github.com/replkv/replkv/transport"
)

// Config configures a Watch. The first fields are those of replkv.Config for peers.
type Config struct {
	ID       string
	TLS      *tls.Config
	CAs      func() *x509.CertPool
	Insecure bool

	Load    func() (*tls.Certificate, error)
	IDs     func(*x509.Certificate) []string // the member IDs that a certificate is valid for
	OwnIDs  bool                             // IDs uses the application's PeerID
	Logger  *slog.Logger
	Failing *failing.Board
}

// Watch keeps what is known about the certificate.
type Watch struct {
	cfg Config

	mu      sync.Mutex // guards the fields below
	expires time.Time
	warning time.Duration
	fault   string
}

// NewWatch returns a Watch that knows nothing yet.
func NewWatch(cfg Config) *Watch { return &Watch{cfg: cfg} }

// Expiry returns when the certificate expires, and how long before that the warnings begin. Both are zero
// if there is none.
func (w *Watch) Expiry() (at time.Time, warning time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.expires, w.warning
}

// Fault returns why the other members will refuse the certificate, or "".
func (w *Watch) Fault() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault
}

// Check warns if the other members will refuse a certificate, and remembers the reason. It is not an error,
// because the files may be corrected while the member runs, and the others may trust more authorities.
func (w *Watch) Check(own *tls.Certificate) {
	why, err := "", w.cfg.check(own)
	if err != nil {
		why = err.Error()
	}
	w.mu.Lock()
	old := w.fault
	w.fault = why
	w.mu.Unlock()
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	if err != nil && (old == "" || old != why && invalid.Reason != x509.Expired) { // that text contains the time
		w.cfg.Logger.Warn("the other members will refuse this member's certificate", "error", err)
	}
}

// Run checks the current certificate until ctx is done.
func (w *Watch) Run(ctx context.Context) {
	c := &w.cfg
	var warned time.Time
	for ctx.Err() == nil {
		next := time.Minute
		own, err := c.Load()
		c.Failing.Report("could not load the peer certificate", err)
		if cert := transport.Leaf(own); cert != nil {
			w.Check(own)
			expires := c.expiry(cert)
			w.mu.Lock()
			w.expires, w.warning = expires, warnBefore(cert)
			w.mu.Unlock()
			left := time.Until(expires)
			switch {
			case left > warnBefore(cert):
			case time.Since(warned) < min(max(left/4, time.Minute), 24*time.Hour):
			case left > 0:
				warned = time.Now()
				c.Logger.Warn("the peer certificate or its authority expires soon; renew it", "id", c.ID, "expires", expires)
			default:
				warned = time.Now()
				c.Logger.Error("the peer certificate or its authority has expired, so the other members reject it; renew it", "id", c.ID, "expired", expires)
			}
			next = min(max(left/16, time.Second), next)
		}
		wait.Pause(ctx, nil, next)
	}
}
