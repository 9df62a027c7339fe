package tlsfiles

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/input"
)

// certificates parses all certificates in a file. Unlike the standard library, it does not skip
// invalid ones, such as the last one in a truncated file.
func certificates(raw []byte) (out []*x509.Certificate, err error) {
	blocks, err := input.Blocks(raw)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		switch kind(b) {
		case "CERTIFICATE", "X509 CERTIFICATE":
			c, err := x509.ParseCertificate(b.DER)
			if err != nil {
				return nil, fmt.Errorf("the certificate that begins on line %d is damaged: %w", b.Line, err)
			}
			out = append(out, c)
		case "TRUSTED CERTIFICATE": // its settings may forbid this use
			return nil, fmt.Errorf("the certificate on line %d has OpenSSL's trust settings: remove them with openssl x509", b.Line)
		case "PKCS7":
			return nil, errors.New("the file is in PKCS #7 format: convert it to PEM with openssl pkcs7 -print_certs")
		case "PKCS12":
			return nil, errPKCS12
		}
	}
	if len(out) == 0 {
		return nil, missing("certificate", blocks)
	}
	return out, nil
}

var errPKCS12 = errors.New("the file is in PKCS #12 format: convert it to PEM with openssl pkcs12 -nodes")

// privateKey parses the first private key in a file.
func privateKey(raw []byte) (crypto.Signer, error) {
	blocks, err := input.Blocks(raw)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		switch k := kind(b); {
		case b.Encrypted || k == "ENCRYPTED PRIVATE KEY":
			return nil, errors.New("the key is encrypted with a passphrase: decrypt it with openssl pkey")
		case k == "OPENSSH PRIVATE KEY":
			return nil, errors.New("the key is in OpenSSH's format, but must be in PKCS #8, PKCS #1 or SEC 1")
		case k == "PKCS12":
			return nil, errPKCS12
		case strings.HasSuffix(k, "PRIVATE KEY"):
			if key := parseKey(b.DER); key != nil {
				return key, nil
			}
			return nil, errors.New("the private key is damaged, or is not for RSA, Ed25519, or ECDSA on a named NIST curve")
		}
	}
	return nil, missing("private key", blocks)
}

// parseKey tries each encoding, because tools do not always name the right one. It returns nil if
// none fits.
func parseKey(der []byte) crypto.Signer {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		signer, _ := key.(crypto.Signer)
		return signer
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key
	}
	return nil
}

// kind returns the type of a block. For DER, it goes by the first fields of the outer sequence.
func kind(b input.Block) string {
	if b.Type != "" {
		return b.Type
	}
	var fields []asn1.RawValue
	if _, err := asn1.Unmarshal(b.DER, &fields); err != nil || len(fields) < 2 {
		return "UNKNOWN OBJECT"
	}
	switch first := fields[0]; {
	case first.Tag == asn1.TagOID:
		return "PKCS7"
	case first.Tag == asn1.TagInteger && bytes.Equal(first.Bytes, []byte{3}):
		return "PKCS12"
	case first.Tag == asn1.TagInteger:
		return "PRIVATE KEY"
	case fields[1].Tag == asn1.TagOctetString:
		return "ENCRYPTED PRIVATE KEY"
	case fields[1].Tag == asn1.TagBitString:
		return "PUBLIC KEY"
	}
	return "CERTIFICATE"
}

// missing returns the error for a file that lacks what it should contain.
func missing(what string, blocks []input.Block) error {
	if len(blocks) == 0 {
		return fmt.Errorf("the file contains no %s in PEM or DER", what)
	}
	return fmt.Errorf("the file contains no %s, but a block of type %s", what, kind(blocks[0]))
}

// keyPair returns a chain that begins with the key's own certificate, wherever the file has it.
func keyPair(chain []*x509.Certificate, key crypto.Signer) (*tls.Certificate, error) {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	own := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return ok && public.Equal(c.PublicKey) })
	switch {
	case own < 0:
		return nil, fmt.Errorf("the private key does not match the certificate of %q", chain[0].Subject)
	case own > 0 && chain[own].IsCA:
		return nil, fmt.Errorf("the private key does not match the first certificate, of %q, but that of the authority %q", chain[0].Subject, chain[own].Subject)
	case own == len(chain)-1:
		slices.Reverse(chain)
	default:
		chain = slices.Concat(chain[own:own+1], chain[:own], chain[own+1:])
	}
	pair := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}
