// Package renewal lets a member ask package tlsfiles whether its files are still valid. The member
// has only a tls.Config, whose handshakes must go on with the last valid files.
package renewal

import (
	"crypto/tls"
	"time"
)

// Probe is an argument for tls.Config.GetClientCertificate that no handshake passes. Package
// tlsfiles answers it with the certificate in use, and also with an *Error if the files are not
// valid. Any other callback takes it for a handshake.
var Probe = NewRequest()

// NewRequest returns what a member's peer asks for in a handshake.
func NewRequest() *tls.CertificateRequestInfo {
	return &tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{
		tls.ECDSAWithP256AndSHA256, tls.ECDSAWithP384AndSHA384, tls.ECDSAWithP521AndSHA512, tls.Ed25519, tls.PSSWithSHA256}}
}

// Error says why the files cannot be loaded.
type Error struct {
	Cause error     // names the file
	Since time.Time // when the files were first found to be invalid
}

func (e *Error) Error() string {
	return "the TLS files have become invalid, so this process could not start again: " + e.Cause.Error()
}

func (e *Error) Unwrap() error { return e.Cause }
