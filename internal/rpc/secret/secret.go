// Package secret turns a cluster's shared secret into ordinary mutual TLS. Every holder of the
// secret derives the same certificate authority from it, and issues its own certificate in memory.
// A holder can also issue credentials, which give a client fewer rights.
//
// The authority is an Ed25519 key that is derived with HKDF-SHA256. A holder's certificate does not
// expire, so a wrong clock does no harm. Anyone who can reach the port gets such a certificate, and
// can test guesses against it, which is why short secrets are refused.
//
// For credentials in PEM, the secret yields two more authorities. One signs the members'
// certificates for ServerName, and is the only one in ca.crt. The other signs the clients'
// certificates. Members accept neither between themselves, so a client cannot pose as a member.
// These chains use ECDSA P-256, because many builds of gRPC do not support Ed25519.
//
// Members, clients and the commands all use this package. What it derives from a secret must never
// change, because different releases must accept each other.
package secret

import (
	"crypto"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/input"
)

// MinLength is the least number of characters in a secret. Anyone who has seen a certificate can
// test guesses offline, so a secret must be as strong as a key.
const MinLength = 32

// Generate returns a new secret with 256 random bits.
func Generate() string {
	var b [32]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// Authorities are the certificate authorities of one or more secrets. The first one issues
// certificates, and all are trusted.
type Authorities struct {
	derived []derived
	pool    *x509.CertPool // of the members' authorities
	callers *x509.CertPool // also of those for credentials
}

// derived are the authorities of one secret.
type derived struct {
	members, credentials   authority
	pemServers, pemClients authority // see pem.go
}

type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// Parse reads one or more secrets, which commas, spaces or line ends separate. Lines that begin
// with # are comments. It returns ErrCredential for a credential. Errors never quote the text.
func Parse(text string) (*Authorities, error) {
	secrets, err := split(text)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(secrets, isCredential) {
		return nil, ErrCredential
	}
	if err := input.CheckMeant(secrets); err != nil {
		return nil, err
	}
	a := &Authorities{pool: x509.NewCertPool(), callers: x509.NewCertPool()}
	for i, secret := range secrets {
		name := "the secret"
		if len(secrets) > 1 {
			name = fmt.Sprintf("secret %d of %d (spaces and commas separate secrets)", i+1, len(secrets))
		}
		switch {
		case strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("%s has characters that are not printable ASCII; generate one with: replkv secret", name)
		case len(secret) < MinLength:
			return nil, fmt.Errorf("%s is shorter than %d characters, so it could be guessed; generate one with: replkv secret", name, MinLength)
		}
		var d derived
		if d.members, err = deriveForMembers(secret); err != nil {
			return nil, err
		}
		if d.credentials, err = deriveForCredentials(secret); err != nil {
			return nil, err
		}
		if d.pemServers, err = deriveP256(secret, "servers"); err != nil {
			return nil, err
		}
		if d.pemClients, err = deriveP256(secret, "clients"); err != nil {
			return nil, err
		}
		a.derived = append(a.derived, d)
		a.pool.AddCert(d.members.cert)
		a.callers.AddCert(d.members.cert)
		a.callers.AddCert(d.credentials.cert)
		a.callers.AddCert(d.pemClients.cert)
	}
	return a, nil
}

func split(text string) ([]string, error) {
	secrets, err := input.Secrets(text)
	if err == nil && len(secrets) == 0 {
		err = errors.New("the secret is empty; generate one with: replkv secret")
	}
	return secrets, err
}

// Except for credentials, every certificate is valid from always to forever, so that a wrong clock
// does no harm.
var always, forever = time.Unix(0, 0), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// membersAuthority is the common name of the authority of members and operators.
const membersAuthority = "replkv secret"

// deriveForMembers returns the authority of a secret. Members of different releases must get the
// same key and the same subject, so neither may ever change.
func deriveForMembers(secret string) (authority, error) {
	return derive(secret, "replkv authority v1", func(ed25519.PublicKey) pkix.Name { return pkix.Name{CommonName: membersAuthority} })
}

func derive(secret, purpose string, subject func(ed25519.PublicKey) pkix.Name) (authority, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, purpose, ed25519.SeedSize)
	if err != nil {
		return authority{}, err
	}
	key := ed25519.NewKeyFromSeed(seed)
	return newAuthority(key, subject(key.Public().(ed25519.PublicKey)))
}

func newAuthority(key crypto.Signer, subject pkix.Name) (authority, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: subject,
		NotBefore: always, NotAfter: forever,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign}
	cert, err := sign(template, template, key, key)
	return authority{cert, key}, err
}

// sign returns a certificate for the owner's key.
func sign(template, issuer *x509.Certificate, owner, issuerKey crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, owner.Public(), issuerKey)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Pool returns the certificates of the members' authorities. It is always the same pool.
func (a *Authorities) Pool() *x509.CertPool { return a.pool }
