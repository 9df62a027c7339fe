package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/dial"
)

// errUnreachable says why there is no connection. Nothing was sent.
type errUnreachable string

func (e errUnreachable) Error() string { return string(e) }

const errNoAnswer errUnreachable = "no response in time"

// unreachable returns the reason why the last connection attempt failed. gRPC reports it only when
// a stream is opened, which fails immediately in this state. No message is sent on the stream.
func (e *endpoint) unreachable(ctx context.Context) errUnreachable {
	if !e.failed() {
		return errNoAnswer
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // in case the connection has just recovered
	defer cancel()
	_, err := e.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, replkvv1.KV_Revision_FullMethodName)
	why := reason(status.Convert(err).Message(), e.tls)
	e.why.Store(&why)
	return why
}

// reason replaces error texts from gRPC and crypto/tls that would not help the user.
func reason(text string, tls bool) errUnreachable {
	why := dial.ParseReason(text)
	closed := why.Kind == dial.Closed || why.Kind == dial.RefusedCertificate
	switch {
	case why.Kind == dial.NoTLS:
		return "the server does not use TLS, but Config.TLS is set"
	case closed && tls:
		return errUnreachable("the server closed the connection: it may require a certificate in Config.TLS, or a different one (" + why.Text + ")")
	case closed:
		return errUnreachable("the server closed the connection: it may use TLS, but Config.TLS is not set (" + why.Text + ")")
	case why.Kind == dial.BadCertificate:
		return errUnreachable("x509: " + why.Text)
	}
	return errUnreachable(why.Text)
}
