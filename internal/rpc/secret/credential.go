package secret

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"
)

// A credential is a key and a certificate from a second authority, which members trust only for
// clients. Its text is credentialPrefix and, in base64: a CRC-32 of the rest, the key's seed, the
// certificate, and that of the members' authority.
const (
	credentialFamily = "replkv-credential-"
	credentialPrefix = credentialFamily + "1-"
)

// ErrCredential is returned where only a secret will do.
var ErrCredential = errors.New("this is a credential, which only clients can use; members and \"replkv secret issue\" need the secret itself")

// maxPrefixBytes keeps a certificate well below the 256 KiB that crypto/tls accepts, and a
// credential fit for a variable.
const maxPrefixBytes = 8 << 10

// deriveForCredentials returns the authority that signs credentials. Like the members', it must
// never change. Its subject differs between secrets, so that a client can tell from a handshake
// which credential the member accepts.
func deriveForCredentials(secret string) (authority, error) {
	return derive(secret, "replkv credentials v1", func(key ed25519.PublicKey) pkix.Name {
		sum := sha256.Sum256(key)
		return pkix.Name{CommonName: "replkv credentials " + hex.EncodeToString(sum[:8])}
	})
}

// Issue returns a credential for each secret, separated by commas, so that it works while the
// secret is being replaced.
func (a *Authorities) Issue(r Rights) (string, error) {
	template, err := credentialTemplate(r)
	if err != nil {
		return "", err
	}
	var out []string
	for _, d := range a.derived {
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			return "", err
		}
		leaf, err := sign(template, d.credentials.cert, key, d.credentials.key)
		if err != nil {
			return "", err
		}
		body := slices.Concat(key.Seed(), leaf.Raw, d.members.cert.Raw)
		out = append(out, credentialPrefix+base64.RawURLEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body)), body...)))
	}
	return strings.Join(out, ","), nil
}

// credentialTemplate returns the contents of a certificate that grants these rights.
func credentialTemplate(r Rights) (*x509.Certificate, error) {
	if err := CheckName(r.Name); err != nil {
		return nil, err
	}
	if n := len(r.uri().RawQuery); n > maxPrefixBytes {
		return nil, fmt.Errorf("the prefixes take %d bytes in a credential, but the limit is %d", n, maxPrefixBytes)
	}
	if r.Expires.After(forever) {
		r.Expires = forever
	}
	if r.Issued.IsZero() {
		r.Issued = time.Now()
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: r.Name, Organization: []string{"credential"}},
		NotBefore: always, NotAfter: r.Expires, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	template.URIs = append(template.URIs, r.uri())
	return template, nil
}

func isCredential(text string) bool { return strings.HasPrefix(text, credentialFamily) }

// parseCredential returns the holder's certificate and the members' authority.
func parseCredential(text string) (*tls.Certificate, *x509.Certificate, error) {
	encoded, ok := strings.CutPrefix(text, credentialPrefix)
	if !ok {
		return nil, nil, errors.New("is damaged, or from a later release")
	}
	damaged := errors.New("is damaged or incomplete; it is one line without spaces")
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(raw) < crc32.Size+ed25519.SeedSize || binary.BigEndian.Uint32(raw) != crc32.ChecksumIEEE(raw[crc32.Size:]) {
		return nil, nil, damaged
	}
	seed, rest := raw[crc32.Size:][:ed25519.SeedSize], raw[crc32.Size+ed25519.SeedSize:]
	certs, err := x509.ParseCertificates(rest)
	if err != nil || len(certs) != 2 {
		return nil, nil, damaged
	}
	return &tls.Certificate{Certificate: [][]byte{certs[0].Raw}, PrivateKey: ed25519.NewKeyFromSeed(seed), Leaf: certs[0]}, certs[1], nil
}

// Caller is a client's view of secrets or of credentials.
type Caller struct {
	// TLS accepts any member as its server.
	TLS *tls.Config
	// Rights are those of the credential that expires last, or nil for a secret.
	Rights *Rights
}

// ParseCaller is like Parse, but also accepts credentials in place of secrets. In each handshake,
// it presents the one that expires last among those whose secret the member has, so its own clock
// does not matter.
func ParseCaller(text string) (Caller, error) {
	words, err := split(text)
	if err != nil {
		return Caller{}, err
	}
	if !slices.ContainsFunc(words, isCredential) {
		a, err := Parse(text)
		if err != nil {
			return Caller{}, err
		}
		return Caller{TLS: a.Operator()}, nil
	}
	var held []*tls.Certificate
	members := x509.NewCertPool()
	for i, word := range words {
		if !isCredential(word) {
			return Caller{}, fmt.Errorf("word %d of %d is no credential: credentials cannot be combined with secrets, and contain no spaces or line ends", i+1, len(words))
		}
		own, authority, err := parseCredential(word)
		if err != nil {
			return Caller{}, fmt.Errorf("credential %d of %d %w", i+1, len(words), err)
		}
		held = append(held, own)
		members.AddCert(authority)
	}
	slices.SortStableFunc(held, func(a, b *tls.Certificate) int { return b.Leaf.NotAfter.Compare(a.Leaf.NotAfter) })
	return Caller{Rights: RightsOf(held[0].Leaf), TLS: client(members, func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		accepted := slices.IndexFunc(held, func(c *tls.Certificate) bool { return request.SupportsCertificate(c) == nil })
		return held[max(accepted, 0)], nil
	})}, nil
}
