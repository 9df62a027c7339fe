package tlsfiles

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/testcert"
)

func pemOf(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func TestBundlesLoseNoAuthority(t *testing.T) {
	first, second := testcert.Issue(t, nil, x509.Certificate{}).Leaf, testcert.Issue(t, nil, x509.Certificate{}).Leaf
	a, b := pemOf("CERTIFICATE", first.Raw), pemOf("CERTIFICATE", second.Raw)
	for name, file := range map[string]string{
		"byte order marks": "\ufeff" + a + "\ufeff" + b,
		"CRLF":             strings.ReplaceAll(a+b, "\n", "\r\n"),
		"with text":        "subject=CN = a\n" + a + "# b\n" + b + "the end\n",
		"DER":              string(first.Raw) + string(second.Raw),
	} {
		if got, err := certificates([]byte(file)); err != nil || len(got) != 2 || !got[0].Equal(first) || !got[1].Equal(second) {
			t.Errorf("%s: got %d certificates, %v", name, len(got), err)
		}
	}
	for file, want := range map[string]string{
		a[:200] + "\n" + b:                  "incomplete",
		a[100:] + b:                         "incomplete",
		a + b[:len(b)-12]:                   "incomplete",
		a[:100] + "*" + a[101:] + b:         "damaged",
		strings.TrimSpace(a) + b:            "not alone on its line",
		"ca: " + a + b:                      "not alone on its line",
		strings.ReplaceAll(a+b, "\n", " "):  "not alone on its line",
		strings.ReplaceAll(a+b, "\n", `\n`): "not alone on its line",
		"  " + strings.ReplaceAll(a, "\n", "\n  ") + "\n" + b: "indented",
		"# " + strings.ReplaceAll(a, "\n", "\n# ") + "\n" + b: "commented out",
		a + b + "\x1a": "Ctrl-Z",
		base64.StdEncoding.EncodeToString([]byte(a + b)): "base64",
		pemOf("TRUSTED CERTIFICATE", nil) + b:            "TRUSTED CERTIFICATE",
		pemOf("PKCS7", nil) + b:                          "PKCS7",
		pemOf("CERTIFICATE REQUEST", nil):                "no certificate",
		"\x30\x05\x02\x01\x03\x30\x00":                   "PKCS #12",
		string(first.Raw) + string(second.Raw[:100]):     "damaged",
	} {
		if _, err := certificates([]byte(file)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestKeysAndChains(t *testing.T) {
	t.Setenv("GODEBUG", "x509keypairleaf=0") // package tls then leaves Leaf empty
	root := testcert.Issue(t, nil, x509.Certificate{})
	between := testcert.Issue(t, root, x509.Certificate{IsCA: true, KeyUsage: x509.KeyUsageCertSign})
	own := testcert.Issue(t, between, x509.Certificate{})
	cert, key := testcert.PEM(t, own)
	above, otherKey := testcert.PEM(t, between)
	block, _ := pem.Decode(key)
	load := func(cert, key string) (*loaded, error) {
		return (&Files{names: []string{"cert", "key"}}).parse([][]byte{[]byte(cert), []byte(key)})
	}
	for _, key := range []string{"\ufeff" + string(key), string(block.Bytes), pemOf("EC PARAMETERS", nil) + string(cert) + string(key)} {
		l, err := load(string(cert)+string(above), key)
		if err != nil || !l.cert.Leaf.Equal(own.Leaf) || len(l.cert.Certificate) != 2 || string(l.cert.Certificate[0]) != string(own.Leaf.Raw) {
			t.Errorf("the key %.20q: %v", key, err)
		}
	}
	if _, err := load(string(above)+string(cert), string(key)); !strings.Contains(fmt.Sprint(err), "must come first") {
		t.Errorf("a reversed chain gives %v, want the right order", err)
	}
	traditional := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"}})
	for key, want := range map[string]string{
		pemOf("ENCRYPTED PRIVATE KEY", nil): "passphrase",
		string(traditional):                 "passphrase",
		"\x30\x04\x30\x00\x04\x00":          "passphrase",
		pemOf("OPENSSH PRIVATE KEY", nil):   "failed to parse private key",
		string(cert):                        "found a certificate rather than a key",
		string(otherKey):                    "does not match",
	} {
		if _, err := load(string(cert)+string(above), key); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
