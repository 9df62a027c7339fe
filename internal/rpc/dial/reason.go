package dial

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/replkv/replkv/internal/rpc/secret"
)

// gRPC reports why a connection has failed only as text. This is the one file that reads such text,
// so that all other code can decide by a Kind.

// Kind is the kind of a failure.
type Kind uint8

// These are the kinds of failures.
const (
	Other              Kind = iota
	NoAnswer                // the server did not respond in time
	Closed                  // the server closed a new connection: it may expect TLS, or another certificate
	NoTLS                   // the caller uses TLS, but the server does not
	OtherSecret             // the server uses a different secret
	NoSecret                // the caller uses a secret, but the server uses certificates
	BadCertificate          // the caller does not accept the server's certificate
	RefusedCertificate      // the server does not accept the caller's certificate
	UnknownService          // the server answers, but lacks the service of replkv that was called
	OtherLineage            // the server belongs to another history of the cluster
	OtherEnvironment        // the cluster's name does not resolve to the caller, as the server resolves it
)

// Refuses reports whether one side does not accept the other's certificate. Other alerts of TLS may
// pass.
func (r Reason) Refuses() bool {
	return r.Kind == OtherSecret || r.Kind == NoSecret || r.Kind == BadCertificate || (r.Kind == RefusedCertificate && strings.Contains(r.Text, "certificate"))
}

// MayBeCredential reports whether the caller's credential can be the cause.
func (r Reason) MayBeCredential() bool {
	return r.Kind == Closed || r.Kind == RefusedCertificate || r.Kind == OtherSecret
}

// MayBeProxy reports whether a proxy on the way can be the cause. The other kinds show that the
// server has been reached.
func (k Kind) MayBeProxy() bool { return k == Other || k == NoAnswer }

// EnvironmentsDiffer is part of the error with which a member refuses a replica that its name does
// not stand for.
const EnvironmentsDiffer = "that replica may belong to another environment"

// LineagesDiffer is part of the error with which members of different lineages refuse each other.
const LineagesDiffer = "the lineages differ"

// Reason is why a call has failed.
type Reason struct {
	Kind Kind
	Text string // without what gRPC and package net add around the cause
}

// ReasonOf returns the reason for err. It is zero if err is nil.
func ReasonOf(err error) Reason {
	if err == nil {
		return Reason{}
	}
	return ParseReason(err.Error())
}

var (
	// connection matches the error of a failed connection. Its group is the cause, in a quoted
	// string.
	connection = regexp.MustCompile(`^.*connection error: desc = "(?:transport: )?(?:Error while dialing: |authentication handshake failed: )?(.*)"$`)
	call       = regexp.MustCompile(`^.*rpc error: code = \w+ desc = `)
	wrapping   = regexp.MustCompile(`rpc error: code = \w+ desc = |connection error: desc = "(?:transport: )?(?:Error while dialing: |authentication handshake failed: )?(.*)"`)
	dialing    = regexp.MustCompile(`^dial tcp(?: \S+)?: (?:connect: |connectex: )?`)
	// With TLS 1.3, a caller learns that its certificate is refused only after it has completed its
	// handshake, and a write may fail before that.
	closed = regexp.MustCompile(`server preface|broken pipe|connection reset|forcibly closed|connection was aborted`) // the last two on Windows
)

// brokenOff matches gRPC's errors for a stream that was reset or cut short, and for a proxy's own
// page about a failure. A page with another status, such as 400 for a missing certificate, is a
// refusal.
var brokenOff = regexp.MustCompile(`^stream terminated by RST_STREAM|^server closed the stream without sending trailers|unexpected EOF$|` +
	`unexpected HTTP status code received from server: (?:408|5\d\d)`)

// BrokenOff reports whether the message of a gRPC status says that something on the way has ended
// the call.
func BrokenOff(message string) bool { return brokenOff.MatchString(message) }

// Cause removes what gRPC adds around the cause of a failed connection. It keeps the address that
// was dialed, and leaves other errors alone.
func Cause(text string) string { return connection.ReplaceAllString(text, "$1") }

// Plain returns the text of an error for the log. It removes gRPC's wrapping, and keeps what the
// callers have added.
func Plain(err error) string { return wrapping.ReplaceAllString(fmt.Sprint(err), "$1") }

// PlainCause is like Plain, but also removes what the callers have added before gRPC's error.
func PlainCause(err error) string { return call.ReplaceAllString(Cause(fmt.Sprint(err)), "") }

// ParseReason is like ReasonOf, for an error that is only known as text, such as one in a member's
// status.
func ParseReason(text string) Reason {
	text = dialing.ReplaceAllString(call.ReplaceAllString(Cause(text), ""), "")
	has := func(part string) bool { return strings.Contains(text, part) }
	const x509, alert = "x509: ", "remote error: tls: "
	switch {
	case has(secret.ErrOtherSecret.Error()):
		return Reason{OtherSecret, text}
	case has(secret.ErrNoSecret.Error()):
		return Reason{NoSecret, text}
	case has(LineagesDiffer):
		return Reason{OtherLineage, text}
	case has(EnvironmentsDiffer):
		return Reason{OtherEnvironment, text}
	case has(x509):
		return Reason{BadCertificate, text[strings.Index(text, x509)+len(x509):]}
	case has(alert):
		return Reason{RefusedCertificate, text[strings.Index(text, alert):]}
	case has("first record does not look like a TLS handshake"):
		return Reason{NoTLS, "the server does not use TLS"}
	case closed.MatchString(text):
		return Reason{Closed, text}
	case has("context deadline exceeded"):
		return Reason{NoAnswer, "no response in time"}
	case has("unknown service replkv.v1."):
		return Reason{UnknownService, text}
	}
	return Reason{Other, text}
}
