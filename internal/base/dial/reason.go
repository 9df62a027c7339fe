package dial

import (
	"regexp"
	"strings"

	"github.com/replkv/replkv/internal/base/secret"
)

// gRPC reports why a connection has failed only as text. This is the one file that reads such text, so that all
// other code can decide by a Kind.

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
	OtherEnvironment        // the cluster's name does not stand for the caller, as the server resolves it
)

// EnvironmentsDiffer is part of the error with which a member refuses a replica that its name does not stand for.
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
	// connection matches the error of a failed connection. Its group is the cause, in a quoted string.
	connection = regexp.MustCompile(`^.*connection error: desc = "(?:transport: )?(?:Error while dialing: |authentication handshake failed: )?(.*)"$`)
	call       = regexp.MustCompile(`^.*rpc error: code = \w+ desc = `)
	dialing    = regexp.MustCompile(`^dial tcp(?: \S+)?: (?:connect: )?`)
	// With TLS 1.3, a caller learns that its certificate is refused only after it has completed its
	// handshake, and a write may fail before that.
	closed = regexp.MustCompile(`server preface|broken pipe|connection reset`)
)

// Cause removes what gRPC adds around the cause of a failed connection. It keeps the address that
// was dialed, and leaves other errors alone.
func Cause(text string) string { return connection.ReplaceAllString(text, "$1") }

// ParseReason is like ReasonOf, for an error that is only known as text, such as one in a member's status.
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
