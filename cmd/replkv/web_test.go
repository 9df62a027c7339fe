package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

// webCaller calls the keys at a URL.
type webCaller struct {
	t      *testing.T
	client *http.Client
	keys   string
}

// send sends a request such as "GET /KEY". If there is no answer, it returns 0 and the error.
func (c webCaller) send(line, body string) (status int, text string) {
	method, path, _ := strings.Cut(line, " ")
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.keys+path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	res, err := c.client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	raw, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(raw)
}

func (c webCaller) want(status int, line, body string) string {
	c.t.Helper()
	got, text := c.send(line, body)
	if got != status {
		c.t.Errorf("%s: got %d %s, want %d", line, got, text, status)
	}
	return text
}

func withTLS(cfg *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: cfg, ForceAttemptHTTP2: true}}
}

func TestHTTPOnOneMachine(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	const serve = "serve --addr 127.0.0.1:0 --http "
	s.run(3, serve+":0", "other hosts")
	s.run(3, serve+"0.0.0.0:0 --insecure", "other hosts")
	s.run(3, serve+"https://127.0.0.1:0", "asks for TLS")
	s.run(3, serve+"127.0.0.1:0 --ca ca.crt"+newAuthority(t, s.dir, "ca").issue("1"), "--client-ca")
	_, taken := listenLocally(t)
	s.run(1, serve+taken, "--http")
	if _, err := os.Stat(filepath.Join(s.dir, defaultParent)); err == nil {
		t.Error("a refused member has created its directory")
	}

	m := s.start(serve + "127.0.0.1:0 --long-leases")
	web := webCaller{t, http.DefaultClient, m.says("^keys at (http://.*)")}
	s.endpoints = m.says("is ready at (.*),")
	web.want(200, "PUT /k?ttl=90d", "value")
	s.run(0, "get k", "value")
	m.stop()
}

func TestHTTPSWithASecret(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.write("secret", secret.Generate())
	m := s.start("serve --addr 127.0.0.1:0 --http https://127.0.0.1:0 --secret-file secret")
	keys := m.says("^keys at (https://.*)")
	s.run(0, "secret issue shop --write it's/ --pem a:b --secret-file secret",
		`curl --cacert a:b/ca.crt --cert 'a\:b/client.crt' --key a:b/client.key 'https://HOST:PORT/v1/keys?prefix=it%27s/'`)
	dir := filepath.Join(s.dir, "a:b")
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "client.crt"), filepath.Join(dir, "client.key"))
	if err != nil {
		t.Fatal(err)
	}
	ca, _ := os.ReadFile(filepath.Join(dir, "ca.crt"))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	for _, name := range []string{"", "store.example"} { // without one, the address is checked
		web := webCaller{t, withTLS(&tls.Config{RootCAs: pool, Certificates: []tls.Certificate{cert}, ServerName: name}), keys}
		web.want(200, "PUT /it's/k", "")
		web.want(403, "PUT /k", "")
	}
}

func TestHTTPSWithCertificates(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir(), names: "a"}
	members, clients := newAuthority(t, s.dir, "ca"), newAuthority(t, s.dir, "clients")
	clients.revoke("revoked.pem")
	m := s.start("serve --id a --addr 127.0.0.1:0 --http 127.0.0.1:0 --ca ca.crt --client-ca clients.crt --crl revoked.pem" + members.issue("a"))
	keys := m.says("^keys at (https://.*)")
	s.endpoints = m.says("is ready at (.*),")
	as := func(cert *tls.Certificate) webCaller {
		return webCaller{t, withTLS(&tls.Config{RootCAs: testcert.Pool(members.cert), Certificates: []tls.Certificate{*cert}, ServerName: "a"}), keys}
	}
	as(newAuthority(t, s.dir, "other").write("stranger", x509.Certificate{})).want(0, "PUT /k", "")
	stolen := clients.write("bob", x509.Certificate{})
	connected := as(stolen)
	connected.want(200, "PUT /k", "")

	clients.revoke("revoked.pem", stolen)
	s.until("get k --timeout 1s --ca ca.crt --cert bob.crt --key bob.key", "certificate")
	connected.want(403, "GET /k", "")
	as(stolen).want(0, "GET /k", "")
	as(clients.write("ann", x509.Certificate{})).want(200, "GET /k", "")
}
