package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/replkv/replkv/internal/testkit/testcert"
)

func writeCertificate(t *testing.T) (cert, key string) {
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	testcert.Write(t, testcert.Issue(t, nil, x509.Certificate{}), cert, key)
	return cert, key
}

// idleAddr returns the address of a port that belongs to the test, and at which nothing answers.
func idleAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// TestProtectionOrNoStart tries every combination of scheme and TLS settings on both ports, as
// flags and as environment variables.
func TestProtectionOrNoStart(t *testing.T) {
	cert, key := writeCertificate(t)
	addr := idleAddr(t)
	stopped, cancel := context.WithCancel(t.Context())
	cancel() // a member that starts stops immediately
	starts := map[string]bool{"http": true, "http cert key": true, "https cert key": true, "https cert key ca": true, "https cert key ca auth": true}
	for listen, prefix := range map[string]string{"listen-client-urls": "", "listen-peer-urls": "peer-"} {
		for bits := range 64 {
			name, inEnv := []string{"http", "https"}[bits&1], bits&32 != 0
			dir := filepath.Join(t.TempDir(), "data")
			settings := map[string]string{"data-dir": dir, "initial-advertise-peer-urls": "http://" + addr, "listen-client-urls": "http://127.0.0.1:0", "listen-peer-urls": "http://127.0.0.1:0"}
			settings[listen] = name + "://127.0.0.1:0"
			for i, s := range [][3]string{{"cert", "cert-file", cert}, {"key", "key-file", key}, {"ca", "trusted-ca-file", cert}, {"auth", "client-cert-auth", "true"}} {
				if bits&(2<<i) != 0 {
					name, settings[prefix+s[1]] = name+" "+s[0], s[2]
				}
			}
			var args []string
			env := map[string]string{}
			for flag, value := range settings {
				if inEnv {
					env[envName(flag)] = value
				} else {
					args = append(args, "--"+flag+"="+value)
				}
			}
			err := run(stopped, args, func(name string) string { return env[name] }, io.Discard, io.Discard)
			_, missing := os.Stat(dir)
			if started := !errors.Is(missing, fs.ErrNotExist); started != starts[name] || !started && !strings.Contains(err.Error(), "--"+prefix) {
				t.Errorf("%s with %s, in the environment %v: started %v, error %v", listen, name, inEnv, started, err)
			}
		}
	}
	for _, flag := range []string{"--initial-advertise-peer-urls=https://" + addr, "--initial-cluster=default=http://localhost:2380,b=https://" + addr} {
		args := []string{"--data-dir", t.TempDir(), "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0", flag}
		if err := run(stopped, args, noEnv, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "needs TLS") {
			t.Errorf(`starting with %s returned %v, want an error containing "needs TLS"`, flag, err)
		}
	}
}

// With http:// URLs, a member serves plain text although it has a certificate. It refuses new
// members whose URLs ask for TLS or are malformed.
func TestPlainMember(t *testing.T) {
	t.Parallel()
	cert, key := writeCertificate(t)
	p := ports(t, 2)
	url, peer := fmt.Sprintf("http://127.0.0.1:%d", p[0]), fmt.Sprintf("http://127.0.0.1:%d", p[1])
	start(t, "--data-dir", t.TempDir(), "--cert-file", cert, "--key-file", key, "--listen-client-urls", url, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	c := connect(t, url)
	if _, err := c.Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	addr := idleAddr(t)
	for _, bad := range []string{"https://" + addr, "http://$(id):1", "http://" + addr + "/$(id)", "http://$(id)@" + addr, "http://127.0.0.1:99999"} {
		for _, learner := range []bool{false, true} {
			_, err := pb.NewClusterClient(c.ActiveConnection()).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{bad}, IsLearner: learner})
			if !errors.Is(rpctypes.Error(err), rpctypes.ErrMemberBadURLs) {
				t.Errorf("%s, learner %v: %v", bad, learner, err)
			}
		}
	}
}
