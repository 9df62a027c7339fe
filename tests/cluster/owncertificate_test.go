package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/tlsfiles"
)

func TestMemberChecksItsOwnCertificate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		authority, other := testcert.Issue(t, nil, x509.Certificate{}), testcert.Issue(t, nil, x509.Certificate{})
		own := []string{"m0"}
		for _, x := range []struct {
			want string // "" if the certificate is good
			by   *tls.Certificate
			cert x509.Certificate
		}{
			{"", authority, x509.Certificate{DNSNames: own}},
			{"must contain the member's ID", authority, x509.Certificate{DNSNames: []string{"m1"}}},
			{"unknown authority", other, x509.Certificate{DNSNames: own}},
			{"key usage", authority, x509.Certificate{DNSNames: own, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}},
			{"key usage", authority, x509.Certificate{DNSNames: own, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}},
			{"not yet valid", authority, x509.Certificate{DNSNames: own, NotBefore: time.Now().Add(time.Minute)}},
		} {
			var log process.Log
			c, pool := cluster.New(3), testcert.Pool(authority)
			c.Config = func(_ int, cfg *replkv.Config) {
				cfg.InsecurePeers, cfg.Logger = false, slog.New(slog.NewTextHandler(&log, nil))
				cfg.PeerTLS = &tls.Config{Certificates: []tls.Certificate{*testcert.Issue(t, x.by, x.cert)}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}
			}
			if err := c.Open(0); err != nil {
				t.Fatal(err)
			}
			warned := strings.Contains(log.String(), "will refuse this member's certificate")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			text := fmt.Sprint(c.DB(0).Ready(ctx))
			cancel()
			if warned != (x.want != "") || warned != strings.Contains(text, "refuse this one") || !strings.Contains(text, x.want) {
				t.Errorf("want %q, got %s\n%s", x.want, text, &log)
			}
			if err := c.DB(0).Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestInvalidTLSFilesDegradeAMember replaces the certificate, and its key only later.
func TestInvalidTLSFilesDegradeAMember(t *testing.T) {
	t.Parallel()
	for gap, alarm := range map[time.Duration]bool{45 * time.Second: false, 3 * time.Minute: true} {
		dir := t.TempDir()
		certFile := dir + "/member.crt"
		keyFile := dir + "/member.key"
		nextKey := dir + "/next.key"
		caFile := dir + "/ca.crt"
		synctest.Test(t, func(t *testing.T) {
			year := time.Now().AddDate(1, 0, 0)
			authority := testcert.Issue(t, nil, x509.Certificate{NotAfter: year})
			leaf := x509.Certificate{NotAfter: year, DNSNames: []string{"m0"}}
			testcert.Write(t, authority, caFile, dir+"/ca.key")
			testcert.Write(t, testcert.Issue(t, authority, leaf), certFile, keyFile)
			files, err := tlsfiles.Load(nil, certFile, keyFile, caFile)
			if err != nil {
				t.Fatal(err)
			}
			c := NewCluster(t, 1, manual, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
				cfg.InsecurePeers = false
				cfg.PeerTLS = files.TLS()
				cfg.PeerCAs = files.CAs
			}))
			time.Sleep(50 * time.Second) // the member checks its files every minute
			testcert.Write(t, testcert.Issue(t, authority, leaf), certFile, nextKey)
			time.Sleep(gap)
			h := c.DB(0).Status().Health
			if named := h.State == replkv.Degraded && strings.Contains(h.Reason, "member.key"); named != alarm || !c.passesReadyz(0) {
				t.Errorf("after %v, the member is %v, want it ready, and degraded: %v", gap, h, alarm)
			}
			if _, err := files.TLS().GetClientCertificate(&tls.CertificateRequestInfo{}); err != nil {
				t.Errorf("a handshake fails: %v", err)
			}
			if err := os.Rename(nextKey, keyFile); err != nil {
				t.Fatal(err)
			}
			c.within(0, replkv.Healthy, "")
		})
	}
}
