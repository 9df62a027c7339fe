package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tlsfiles"
)

// serverCredentials returns the credentials for the port, which is shared by members and clients.
func (m *member) serverCredentials() (credentials.TransportCredentials, error) {
	files := m.peerTLS
	if m.clientCA != "" {
		var err error
		if files, err = tlsfiles.LoadWithRevocations(m.log, m.crl, m.cert, m.key, m.ca, m.clientCA); err != nil {
			return nil, err
		}
		m.clientTLS = files
	}
	creds := credentials.NewTLS(files.TLS())
	if m.crl == "" {
		return creds, nil
	}
	return revocable{creds, files}, nil
}

// revocable ends a connection once its caller's certificate has been revoked.
type revocable struct {
	credentials.TransportCredentials
	files *tlsfiles.Files
}

func (r revocable) Clone() credentials.TransportCredentials {
	return revocable{r.TransportCredentials.Clone(), r.files}
}

func (r revocable) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, auth, err := r.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	return revocableConn{conn, r.files, auth.(credentials.TLSInfo).State.PeerCertificates}, auth, nil
}

type revocableConn struct {
	net.Conn
	files *tlsfiles.Files
	chain []*x509.Certificate
}

func (c revocableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if revoked := c.files.CheckRevoked(c.chain); revoked != nil { // after the read, which may have waited for long
		return 0, revoked
	}
	return n, err
}

func (c revocableConn) Write(p []byte) (int, error) {
	if err := c.files.CheckRevoked(c.chain); err != nil {
		return 0, errors.Join(err, c.Close())
	}
	return c.Conn.Write(p)
}

// authorizeAdmin accepts a certificate from the members' authority. With --operators, it must also
// have one of those names.
func (m *member) authorizeAdmin(ctx context.Context, _ replkv.Access) error {
	if m.clientCA == "" && len(m.operators) == 0 {
		return nil
	}
	p, _ := peer.FromContext(ctx)
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return errors.New("no certificate")
	}
	if err := fromAuthority(info.State, m.peerTLS.CAs(), x509.ExtKeyUsageClientAuth); err != nil {
		return err
	}
	cert := info.State.PeerCertificates[0]
	named := func(name string) bool { return name == cert.Subject.CommonName || slices.Contains(cert.DNSNames, name) }
	if len(m.operators) > 0 && !slices.ContainsFunc(m.operators, named) {
		return fmt.Errorf("the certificate of %q has none of the names in the member's --operators", cert.Subject)
	}
	return nil
}
