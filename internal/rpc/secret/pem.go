package secret

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net"
	"regexp"
)

// This file serves clients that use an ordinary gRPC library. Such a library checks the server's
// name, and often cannot use Ed25519. So each secret has two more authorities, with ECDSA P-256.
// The clients trust only the one that signs servers, and the members trust only the one that signs
// clients. A client therefore cannot pose as a member, neither to a member nor to another client.

// ServerName is the name that a client with a credential in PEM asks for. Every member has a
// certificate for it, so one channel can fail over between members. No host has this name, because
// the domain .invalid is reserved (RFC 6761).
const ServerName = "replkv.invalid"

// PEMCredential is a credential in the form that gRPC libraries take.
type PEMCredential struct {
	Authorities []byte // the certificates with which the client verifies a member
	Certificate []byte
	Key         []byte // in PKCS #8
}

// IssuePEM returns a credential that the first secret has signed, and that trusts the members of
// every secret.
func (a *Authorities) IssuePEM(r Rights) (PEMCredential, error) {
	template, err := credentialTemplate(r)
	if err != nil {
		return PEMCredential{}, err
	}
	key, err := newP256Key()
	if err != nil {
		return PEMCredential{}, err
	}
	issuer := a.derived[0].pemClients
	leaf, err := sign(template, issuer.cert, key, issuer.key)
	if err != nil {
		return PEMCredential{}, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return PEMCredential{}, err
	}
	c := PEMCredential{Certificate: certificatePEM(leaf), Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})}
	for _, d := range a.derived {
		c.Authorities = append(c.Authorities, certificatePEM(d.pemServers.cert)...)
	}
	return c, nil
}

// pemAuthority matches the subject that deriveP256 gives the authority for clients.
var pemAuthority = regexp.MustCompile(`^replkv clients [0-9a-f]{16}$`)

// FromPEMCredential reports whether a client's own certificate claims to be from a PEMCredential.
// It verifies nothing.
func FromPEMCredential(cert *x509.Certificate) bool {
	return pemAuthority.MatchString(cert.Issuer.CommonName)
}

func certificatePEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

// withServerName returns a GetCertificate that presents a certificate for ServerName to the clients
// that ask for that name. It calls other for all other clients.
func (a *Authorities) withServerName(other func(*tls.ClientHelloInfo) (*tls.Certificate, error)) func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	shared := &issued{by: a.derived[0].pemServers, newKey: newP256Key, template: x509.Certificate{Subject: pkix.Name{CommonName: ServerName},
		DNSNames: []string{ServerName}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}}
	return func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if hello.ServerName == ServerName {
			return shared.get()
		}
		return other(hello)
	}
}

// ForAnyName is a GetCertificate for clients of HTTP, which check the host of their URL and can seldom be told another
// name. The authority alone proves that the server is a member, so the name may be whatever the client asks for.
func (a *Authorities) ForAnyName(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	template := x509.Certificate{Subject: pkix.Name{CommonName: ServerName}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}} // for a forwarded port
	if ip := net.ParseIP(hello.ServerName); ip != nil {
		template.IPAddresses = append(template.IPAddresses, ip)
	} else if hello.ServerName != "" {
		template.DNSNames = []string{hello.ServerName}
	}
	if local, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok { // most clients send no name if their URL has an address
		template.IPAddresses = append(template.IPAddresses, local.IP)
	}
	own := issued{by: a.derived[0].pemServers, newKey: newP256Key, template: template}
	return own.get()
}

// deriveP256 returns the authority of a secret for "servers" or for "clients". Its key and its
// subject must never change, because issued files depend on them. The subject differs between
// secrets, because TLS libraries look up an authority by its subject.
func deriveP256(secret, role string) (authority, error) {
	var err error
	for attempt := range 8 { // one in 2^32 numbers is too large to be a key
		var scalar []byte
		if scalar, err = hkdf.Key(sha256.New, []byte(secret), nil, fmt.Sprintf("replkv pem %s v1 %d", role, attempt), 32); err != nil {
			break
		}
		var key *ecdsa.PrivateKey
		if key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err != nil {
			continue
		}
		public, err := key.PublicKey.Bytes()
		if err != nil {
			return authority{}, err
		}
		sum := sha256.Sum256(public)
		return newAuthority(key, pkix.Name{CommonName: "replkv " + role + " " + hex.EncodeToString(sum[:8])})
	}
	return authority{}, err
}

func newP256Key() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
