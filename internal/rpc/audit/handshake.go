package audit

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// Handshake records the error of a server's TLS handshake. It leaves out connections that only
// broke off, such as the probes of a balancer.
func (l *Log) Handshake(from net.Addr, err error) {
	op, ok := errors.AsType[*net.OpError](err)
	networkFailed := ok && op.Op != "remote error" && op.Op != "local error"
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || networkFailed {
		return
	}
	args := []any{"error", err}
	if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(bad.UnverifiedCertificates) > 0 {
		args = append(args, "claims", bad.UnverifiedCertificates[0].Subject.String())
	}
	l.Record(peer.NewContext(context.Background(), &peer.Peer{Addr: from}), Refused, "handshake failed", args...)
}

// Handshakes returns credentials for a server that pass the errors of creds to report.
func Handshakes(creds credentials.TransportCredentials, report func(from net.Addr, err error)) credentials.TransportCredentials {
	return reporting{creds, report}
}

type reporting struct {
	credentials.TransportCredentials
	report func(net.Addr, error)
}

func (r reporting) Clone() credentials.TransportCredentials {
	return reporting{r.TransportCredentials.Clone(), r.report}
}

func (r reporting) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, auth, err := r.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		r.report(raw.RemoteAddr(), err)
	}
	return conn, auth, err
}
