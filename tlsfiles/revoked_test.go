package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/testcert"
)

// listVersion1 returns a revocation list like those that "openssl ca -gencrl" writes by default.
func listVersion1(t *testing.T, c *x509.Certificate) []byte {
	type entry struct {
		Serial *big.Int
		At     time.Time
	}
	type content struct {
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     asn1.RawValue
		This, Next time.Time
		Entries    []entry
	}
	algorithm := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}}
	now := time.Now().UTC()
	der, err := asn1.Marshal(struct {
		Content   content
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{Content: content{algorithm, asn1.RawValue{FullBytes: c.RawIssuer}, now, now, []entry{{c.SerialNumber, now}}}, Algorithm: algorithm})
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestRevocations(t *testing.T) {
	issue := func(authority string, serial int64) *x509.Certificate {
		ca := testcert.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: authority}})
		return testcert.Issue(t, ca, x509.Certificate{SerialNumber: big.NewInt(serial)}).Leaf
	}
	first := issue("one", 1)
	second := issue("one", 2)
	namesake := issue("other", 1)
	d := dir{t, t.TempDir()}
	cert, key := certificate(t, 9)
	d.write("cert", cert)
	d.write("key", key)
	d.write("crl", listVersion1(t, first))
	t.Chdir(d.path)
	f, err := LoadWithRevocations(nil, "crl", "cert", "key", "cert")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir()) // the files must still be found
	verify := f.TLS().VerifyConnection
	want := func(revoked ...*x509.Certificate) {
		t.Helper()
		f.again()
		for _, c := range []*x509.Certificate{first, second, namesake} {
			if err := verify(tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}}); (err != nil) != slices.Contains(revoked, c) {
				t.Errorf("certificate %d of %s: %v", c.SerialNumber, c.Issuer, err)
			}
		}
	}
	want(first)
	text := func(c *x509.Certificate) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: listVersion1(t, c)})
	}
	both := slices.Concat([]byte("\ufeff"), text(second), text(namesake))
	for _, invalid := range [][]byte{nil, cert, both[:len(both)-40]} {
		d.write("crl", invalid)
		want(first)
	}
	d.write("crl", both)
	want(second, namesake)
}
