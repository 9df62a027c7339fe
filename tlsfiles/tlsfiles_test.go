package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/testcert"
)

// certificate returns a new self-signed certificate and its key.
func certificate(t *testing.T, serial int64) (cert, key []byte) {
	t.Helper()
	return testcert.PEM(t, testcert.Issue(t, nil, x509.Certificate{SerialNumber: big.NewInt(serial), DNSNames: []string{"a"}}))
}

type dir struct {
	t    *testing.T
	path string
}

func (d dir) name(file string) string { return filepath.Join(d.path, file) }

// write writes a file and backdates it, so that Files does not treat it as possibly incomplete.
func (d dir) write(file string, content []byte) {
	d.t.Helper()
	if err := os.WriteFile(d.name(file), content, 0o600); err != nil {
		d.t.Fatal(err)
	}
	before := time.Now().Add(-time.Minute)
	if err := os.Chtimes(d.name(file), before, before); err != nil {
		d.t.Fatal(err)
	}
}

// again makes f check its files immediately.
func (f *Files) again() *loaded {
	f.next.Store(0)
	return f.current()
}

func serial(t *testing.T, l *loaded) int64 {
	t.Helper()
	return l.cert.Leaf.SerialNumber.Int64()
}

func TestReload(t *testing.T) {
	d := dir{t, t.TempDir()}
	cert1, key1 := certificate(t, 1)
	cert2, key2 := certificate(t, 2)
	d.write("cert", cert1)
	d.write("key", key1)
	d.write("ca", cert1)
	f, err := Load(nil, d.name("cert"), d.name("key"), d.name("ca"))
	if err != nil {
		t.Fatal(err)
	}
	first := f.again()
	if f.again() != first {
		t.Error("the files were loaded again without a change")
	}
	for what, half := range map[string]func(){
		"a certificate without its key": func() { d.write("cert", cert2) },
		"half a certificate":            func() { d.write("cert", cert2[:len(cert2)/2]) },
		"half a chain":                  func() { d.write("cert", append(cert1[:len(cert1):len(cert1)], cert2[:len(cert2)/2]...)) },
		"an authority cut off":          func() { d.write("ca", append(cert1[:len(cert1):len(cert1)], cert2[:len(cert2)/2]...)) },
		"an empty file of authorities":  func() { d.write("ca", nil) },
		"no key":                        func() { os.Remove(d.name("key")) },
		"a file that is being written": func() {
			if err := os.WriteFile(d.name("ca"), cert2, 0o600); err != nil {
				t.Fatal(err)
			}
		},
	} {
		half()
		if f.again() != first {
			t.Errorf("%s was loaded", what)
		}
		d.write("cert", cert1)
		d.write("key", key1)
		d.write("ca", cert1)
	}
	d.write("cert", cert2)
	d.write("key", key2)
	if got := serial(t, f.again()); got != 2 {
		t.Errorf("certificate %d is in use", got)
	}
}

// TestTLS checks that a server accepts new authorities without a restart.
func TestTLS(t *testing.T) {
	d := dir{t, t.TempDir()}
	cert1, key1 := certificate(t, 1)
	cert2, key2 := certificate(t, 2)
	d.write("cert", cert1)
	d.write("key", key1)
	d.write("ca", cert1)
	f, err := Load(nil, d.name("cert"), d.name("key"), d.name("ca"))
	if err != nil {
		t.Fatal(err)
	}
	server := f.TLS()
	server.NextProtos = append(server.NextProtos, "h2") // as http.Server does
	accepted := func(cert, key []byte) bool {
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		a, b := net.Pipe()
		defer a.Close()
		defer b.Close()
		client := tls.Client(a, &tls.Config{ServerName: "a", RootCAs: f.CAs(), Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
		go func() {
			if client.Handshake() == nil {
				client.Read(make([]byte, 1)) // reads the server's refusal
			}
		}()
		conn := tls.Server(b, server)
		if conn.Handshake() != nil {
			return false
		}
		if conn.ConnectionState().NegotiatedProtocol != "h2" { // gRPC requires it
			t.Error("the server does not offer HTTP/2")
		}
		return true
	}
	if !accepted(cert1, key1) || accepted(cert2, key2) {
		t.Error("the server does not check clients against its authorities")
	}
	d.write("ca", append(cert1[:len(cert1):len(cert1)], cert2...))
	f.again()
	if !accepted(cert1, key1) || !accepted(cert2, key2) {
		t.Error("a new authority was not loaded")
	}
}
