package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/base/input"
)

// certificates parses all certificates in a file. Unlike the standard library, it does not skip
// invalid ones, such as the last one in a truncated file.
func certificates(raw []byte) (out []*x509.Certificate, err error) {
	blocks, err := input.Blocks(raw, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		switch b.Type {
		case "TRUSTED CERTIFICATE", "X509 CERTIFICATE", "PKCS7":
			return nil, fmt.Errorf("the file has a block of type %s: convert it to CERTIFICATE with openssl x509 or openssl pkcs7 -print_certs", b.Type)
		case "CERTIFICATE":
			more, err := x509.ParseCertificates(b.Bytes)
			if err != nil {
				return nil, fmt.Errorf("the file has a damaged certificate, or is neither PEM nor DER; convert base64, PKCS #12 or UTF-16 without a byte order mark to PEM: %w", err)
			}
			out = append(out, more...)
		}
	}
	if len(out) == 0 {
		return nil, errors.New("the file contains no certificate")
	}
	return out, nil
}

// keyPair joins a chain, which begins with the key's own certificate, and the file of the key.
func keyPair(chain []*x509.Certificate, key []byte) (*tls.Certificate, error) {
	blocks, err := input.Blocks(key, "PRIVATE KEY")
	if err != nil {
		return nil, err
	}
	var chainPEM, keyPEM []byte
	for _, c := range chain {
		chainPEM = append(chainPEM, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	for _, b := range blocks {
		keyPEM = append(keyPEM, pem.EncodeToMemory(b)...)
	}
	pair, err := tls.X509KeyPair(chainPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("%w; the key must be in PEM or DER without a passphrase, and its certificate must come first", err)
	}
	pair.Leaf = chain[0] // with GODEBUG=x509keypairleaf=0, it would be nil
	return &pair, nil
}
