package main

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tlsfiles"
)

// secure loads the certificates. Without certificates, the node must listen on a loopback address,
// unless insecure is true.
func (o *options) secure(cert, key, ca, clientCA string, insecure bool) error {
	host, _, err := net.SplitHostPort(o.listen)
	switch given := cert != "" || key != "" || ca != "" || clientCA != ""; {
	case err != nil:
		return err
	case given && insecure:
		return errors.New("-insecure cannot be combined with certificates")
	case given && (cert == "" || key == "" || ca == ""):
		return errors.New("set -cert, -key and -ca together")
	case given:
		// Members and clients use the same port. A member's certificate must be issued by the authority
		// in ca and include the member's ID as a DNS name. A client's certificate may also be issued by
		// the one in clientCA.
		if o.tls, err = tlsfiles.Load(slog.Default(), cert, key, ca); err != nil {
			return err
		}
		authorities := []string{ca}
		if clientCA != "" {
			if err := independent(clientCA, o.tls.CAs()); err != nil {
				return err
			}
			authorities = append(authorities, clientCA)
		}
		o.serverTLS, err = tlsfiles.Load(slog.Default(), cert, key, authorities...)
		return err
	case !insecure && !loopback(host):
		return fmt.Errorf("%s is not a loopback address: give -cert, -key and -ca, or -insecure to let anyone who can reach it read, write and act as a member", host)
	}
	return nil
}

// independent returns an error if the members' authorities vouch for all authorities in the file
// clientCA. Their clients would have the rights of members.
func independent(clientCA string, members *x509.CertPool) error {
	text, err := os.ReadFile(clientCA)
	if err != nil {
		return err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil {
			if _, err := ca.Verify(x509.VerifyOptions{Roots: members, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
				return nil
			}
		}
	}
	return errors.New("-client-ca contains no authority that is independent of -ca: use a separate authority")
}

// authorizeAdmin refuses callers whose certificate is not from the members' authority. Otherwise, a
// client from -client-ca could add and remove members.
func (o *options) authorizeAdmin(ctx context.Context, _ replkv.Access) error {
	if o.tls == nil {
		return nil
	}
	p, _ := peer.FromContext(ctx)
	certs := p.AuthInfo.(credentials.TLSInfo).State.PeerCertificates // the server requires a certificate
	opts := x509.VerifyOptions{Roots: o.tls.CAs(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range certs[1:] {
		opts.Intermediates.AddCert(c)
	}
	_, err := certs[0].Verify(opts)
	return err
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
