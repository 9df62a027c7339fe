package main

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

// get returns the status and the body of a response, or the error.
func get(ctx context.Context, cfg *tls.Config, url string) string {
	r, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		return err.Error()
	}
	resp, err := (&http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return "error: " + err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

func TestPorts(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs Unix sockets")
	}
	t.Chdir(t.TempDir()) // the paths of sockets must be short
	systemd, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: "socket"})
	if err != nil {
		t.Fatal(err)
	}
	stale.SetUnlinkOnClose(false)
	stale.Close()

	m := newTestMember(t, "a", "http")
	web := freeURL(t, "http")
	scrape := freeURL(t, "http")
	secondPeer := freeURL(t, "http")
	secureWeb := strings.Replace(web, "http", "https", 1)
	ctx, stop := context.WithCancel(patient(t))
	done := make(chan error, 1)
	go func() {
		defer systemd.Close()
		done <- run(ctx, m.flags(m.advertise(), "--listen-client-urls", m.client+",unix://socket,"+m.client, "--listen-client-http-urls", web+","+secureWeb, "--auto-tls",
			"--listen-metrics-urls", scrape, "--listen-peer-urls", m.peer+","+secondPeer, "--host-whitelist=other"), envOf("NOTIFY_SOCKET=notify"), io.Discard, io.Discard)
	}()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	told := make([]byte, 100)
	if n, _, err := systemd.ReadFrom(told); err != nil || string(told[:n]) != "READY=1" {
		t.Fatalf("systemd got %q, %v", told[:n], err)
	}
	for _, url := range []string{m.client, "unix://socket"} {
		if _, err := connect(t, url).Put(ctx, "k", "v"); err != nil {
			t.Errorf("Put through %s failed: %v", url, err)
		}
	}
	for url, want := range map[string]string{
		m.client + "/version":   "error",
		web + "/version":        "421",
		secureWeb + "/version":  "etcdserver",
		scrape + "/livez":       "200 ok",
		scrape + "/metrics":     "etcd_server_has_leader 1",
		scrape + "/v3/kv/range": "404",
		m.peer + "/version":     "etcdserver",
		secondPeer + "/members": `"peerURLs":["` + m.peer + `"],"name":"a"`,
	} {
		if got := get(ctx, &tls.Config{InsecureSkipVerify: true}, url); !strings.Contains(got, want) {
			t.Errorf("%s: got %.200s, want %s", url, got, want)
		}
	}

	// Neither a socket in use nor another file is replaced.
	for _, name := range []string{"socket", writeFile(t, "file", "data")} {
		other := newTestMember(t, "b", "http")
		err := run(stoppedContext(t), other.flags(other.advertise(), "--listen-client-urls=unix://"+name), noEnv, io.Discard, io.Discard)
		if _, missing := os.Stat(name); err == nil || missing != nil {
			t.Errorf("listening on the existing %s returned %v and Stat returned %v, want a refusal that keeps the file",
				name, err, missing)
		}
	}
}

// URLs that share a port serve only what their own flag asks for. Otherwise gRPC would need no
// certificate here.
func TestSharedPort(t *testing.T) {
	l := newListeners()
	defer l.Close()
	for url, serves := range map[string]protocols{"https://127.0.0.1:0": servesGRPC, "http://127.0.0.1:0": servesHTTP} {
		u, _ := endpoint.Parse(url)
		if err := l.bind("", endpoint.List{u}, serves); err != nil {
			t.Fatal(err)
		}
	}
	for begin, served := range map[string]bool{"GET": true, "PRI": false} {
		client, server := net.Pipe()
		go io.WriteString(client, begin)
		if _, _, err := recognize(&portConn{Conn: server, port: l.ports[0]}, nil, nil); (err == nil) != served {
			t.Errorf("%s in plain text: %v", begin, err)
		}
		client.Close()
	}
}

func TestSocketInEmptyDataDir(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs Unix sockets")
	}
	m := newTestMember(t, "a", "http")
	t.Chdir(m.dir)
	m.client = "unix://socket"
	for range 2 {
		if err := run(stoppedContext(t), m.flags(m.advertise()), noEnv, io.Discard, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWebFlags(t *testing.T) {
	gateway := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.URL.Path) })
	for _, c := range []struct{ flags, request, want string }{ // status, allowed origin, body
		{"", "POST /v3beta/kv/range", "200 * /v3/kv/range"},
		{"", "POST /v3alpha/watch", "200 * /v3/watch"},
		{"", "OPTIONS /v3/kv/range", "200 * "},
		{"--cors=http://a,http://page", "POST /v3/x", "200 http://page /v3/x"},
		{"--cors=http://a", "POST /v3/x", "200  /v3/x"},
		{"--host-whitelist=a,example.com", "POST /v3/x", "200 * /v3/x"},
		{"--enable-grpc-gateway=false", "POST /v3beta/x", "404 * 404 page not found\n"},
	} {
		o, _, err := parse(strings.Fields(c.flags), noEnv, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		method, path, _ := strings.Cut(c.request, " ")
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://example.com:2379"+path, nil)
		r.Header.Set("Origin", "http://page")
		o.web.handler(http.NotFoundHandler(), gateway).ServeHTTP(w, r)
		if got := fmt.Sprint(w.Code, " ", w.Header().Get("Access-Control-Allow-Origin"), " ", w.Body); got != c.want {
			t.Errorf("%s with flags %q: status, allowed origin and body = %q, want %q", c.request, c.flags, got, c.want)
		}
	}
}

// TestWhoMayConnect tries each restriction on the client port and on the peer port.
func TestWhoMayConnect(t *testing.T) {
	ctx, dir := patient(t), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	authority := testcert.Issue(t, nil, x509.Certificate{})
	testcert.Write(t, authority, file("ca"), file("ca-key"))
	issue := func(name, host string, serial int64) *tls.Certificate {
		return testcert.Issue(t, authority, x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{host},
			IPAddresses: []net.IP{{127, 0, 0, 1}}, SerialNumber: big.NewInt(serial)})
	}
	good := issue("good", "good.test", 1)
	testcert.Write(t, good, file("cert"), file("key"))
	issuer := *authority.Leaf
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(2), RevocationTime: time.Now()}}}, &issuer, authority.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, file("crl"), string(list))
	const allowed, forbidden = tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
	m := newTestMember(t, "a", "https")
	m.client = freeURL(t, "https")
	flags := m.flags(m.advertise(), "--tls-max-version=TLS1.2", "--cipher-suites="+tls.CipherSuiteName(allowed))
	for prefix, side := range map[string]string{"--": "--client-", "--peer-": "--peer-"} {
		flags = append(flags, prefix+"cert-file", file("cert"), prefix+"key-file", file("key"), prefix+"trusted-ca-file", file("ca"),
			side+"crl-file", file("crl"), side+"cert-allowed-cn=other,good", side+"cert-allowed-hostname=good.test")
	}
	start(t, flags...)
	try := func(url string, cert *tls.Certificate, cfg *tls.Config) string {
		cfg.RootCAs, cfg.Certificates = testcert.Pool(authority), []tls.Certificate{*cert}
		return get(ctx, cfg, url+"/version")
	}
	for _, url := range []string{m.client, m.peer} {
		eventually(t, ctx, func() error {
			if got := try(url, good, &tls.Config{}); !strings.HasPrefix(got, "200") {
				return fmt.Errorf("%s: %s", url, got)
			}
			return nil
		})
		for what, got := range map[string]string{
			"no certificate": try(url, &tls.Certificate{}, &tls.Config{}),
			"revoked":        try(url, issue("good", "good.test", 2), &tls.Config{}),
			"common name":    try(url, issue("bad", "good.test", 3), &tls.Config{}),
			"host":           try(url, issue("good", "bad.test", 4), &tls.Config{}),
			"version":        try(url, good, &tls.Config{MinVersion: tls.VersionTLS13}),
			"cipher":         try(url, good, &tls.Config{CipherSuites: []uint16{forbidden}}),
		} {
			if !strings.HasPrefix(got, "error") {
				t.Errorf("request to %s by a forbidden client (%s) = %s, want an error", url, what, got)
			}
		}
	}
}
