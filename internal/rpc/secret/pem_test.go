package secret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

// pemClient returns the configuration that an ordinary library makes of a credential in PEM.
func pemClient(t *testing.T, secrets string, r Rights) *tls.Config {
	t.Helper()
	c, err := parse(t, secrets).IssuePEM(r)
	if err != nil {
		t.Fatal(err)
	}
	own, err := tls.X509KeyPair(c.Certificate, c.Key)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(c.Authorities) {
		t.Fatal("the files cannot be read:", err)
	}
	return &tls.Config{ServerName: ServerName, RootCAs: roots, Certificates: []tls.Certificate{own},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }} // even if the server does not list its issuer
}

func forAnHour() Rights {
	return Rights{Name: ServerName, Write: []string{"shop/"}, Expires: time.Now().Add(time.Hour)}
}

func admitAll(t *testing.T, secrets, id string) *tls.Config {
	return parse(t, secrets).Server(id, func(*Rights) error { return nil })
}

// The keys are from: openssl kdf -keylen 32 -kdfopt digest:SHA256 -kdfopt key:SECRET -kdfopt
// 'info:replkv pem servers v1 0' HKDF
func TestAuthoritiesForPEMNeverChange(t *testing.T) {
	d := parse(t, one).derived[0]
	for _, c := range []struct {
		authority
		wantKey, wantSubject string
	}{
		{d.pemServers, "45842197cfcb33b8c779d61b5439644522528582ab4ce7deea3e0b7ae82e8129", "CN=replkv servers 699d9f292fa378a7"},
		{d.pemClients, "e75b0c6aa378e106095d8d19cb5e6d5b091bbd0f8a073e68f9167010b2eca683", "CN=replkv clients 324fc9c6f27a6aea"},
	} {
		key, err := c.key.(*ecdsa.PrivateKey).Bytes()
		if err != nil || hex.EncodeToString(key) != c.wantKey || c.cert.Subject.String() != c.wantSubject {
			t.Errorf("got the key %x and the subject %s: %v", key, c.cert.Subject, err)
		}
	}
}

func TestPEMKeepsItsRightsAndUsesP256(t *testing.T) {
	want := Rights{Name: "shop", Expires: time.Date(2099, 1, 2, 3, 4, 5, 0, time.UTC), Read: []string{"config/"}, Write: []string{"shop/"}}
	want.Issued = want.Expires.Add(-time.Hour)
	client := pemClient(t, one, want).Certificates[0].Leaf
	if got := RightsOf(client); !reflect.DeepEqual(got, &want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
	server, err := admitAll(t, one, "a").GetCertificate(&tls.ClientHelloInfo{ServerName: ServerName})
	if err != nil {
		t.Fatal(err)
	}
	for _, cert := range []*x509.Certificate{client, server.Leaf} {
		if key, ok := cert.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() || cert.SignatureAlgorithm != x509.ECDSAWithSHA256 || IsHolder(cert) {
			t.Errorf("%s has a key of type %T, and is signed by %s with %v", cert.Subject, cert.PublicKey, cert.Issuer, cert.SignatureAlgorithm)
		}
	}
}

func TestPEMWhileTheSecretIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		steps := []string{one, one + "," + two, two + "," + one, two}
		for issuedWith, want := range map[string][4]bool{
			one:             {true, true, false, false},
			one + "," + two: {true, true, true, false},
			two + "," + one: {false, true, true, true},
			two:             {false, false, true, true},
		} {
			client := pemClient(t, issuedWith, forAnHour())
			for step, secrets := range steps {
				if err := errors.Join(shake(t, client, admitAll(t, secrets, "a"))); (err == nil) != want[step] {
					t.Errorf("issued with %s, after step %d: %v", issuedWith, step, err)
				}
			}
		}
	})
}

func TestPEMInARollingUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := parse(t, one)
		old, upgraded := a.Member("a"), admitAll(t, one, "a")
		old.ClientCAs = a.pool.Clone() // a member of v0.4.0 knows these two authorities
		old.ClientCAs.AddCert(a.derived[0].credentials.cert)
		peer := a.Member("b")
		peer.ServerName = "a"
		for name, client := range map[string]*tls.Config{"a member": peer, "an operator": a.Operator(), "a credential": caller(t, issue(t, one, forAnHour())).TLS} {
			if err := errors.Join(errors.Join(shake(t, client, old)), errors.Join(shake(t, client, upgraded))); err != nil {
				t.Errorf("handshake of %s with the old or the upgraded member failed: %v", name, err)
			}
		}
		client := pemClient(t, one, forAnHour())
		if err, _ := shake(t, client, old); err == nil {
			t.Error("the client accepts a member without the shared name")
		}
		client.InsecureSkipVerify = true
		if _, err := shake(t, client, old); err == nil {
			t.Error("an old member accepts the client")
		}
		peer.ServerName = ServerName
		if err := errors.Join(shake(t, peer, admitAll(t, one, ServerName))); err != nil {
			t.Errorf("a member whose ID is the shared name: %v", err)
		}
	})
}

func TestPEMCannotPoseAsAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, client := parse(t, one), pemClient(t, one, forAnHour())
		impostor := &tls.Config{Certificates: client.Certificates}
		for name, victim := range map[string]*tls.Config{"a member": a.Member("b"), "an operator": a.Operator(),
			"a credential": caller(t, issue(t, one, forAnHour())).TLS, "another client": pemClient(t, one, forAnHour())} {
			if err, _ := shake(t, victim, impostor); err == nil {
				t.Errorf("%s accepts a client as its server", name)
			}
		}
		anyUse := []x509.ExtKeyUsage{x509.ExtKeyUsageAny}
		server, _ := admitAll(t, one, "a").GetCertificate(&tls.ClientHelloInfo{ServerName: ServerName})
		for cert, pools := range map[*x509.Certificate][]*x509.CertPool{client.Certificates[0].Leaf: {a.Pool(), client.RootCAs}, server.Leaf: {a.Pool(), a.callers}} {
			for i, pool := range pools {
				if _, err := cert.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: anyUse}); err == nil {
					t.Errorf("pool %d trusts %s", i, cert.Issuer)
				}
			}
		}
		for _, name := range []string{"", "a", "localhost", "a." + ServerName} {
			if cert, err := admitAll(t, one, "a").GetCertificate(&tls.ClientHelloInfo{ServerName: name}); err != nil || !IsHolder(cert.Leaf) {
				t.Errorf("the name %q does not get the member's own certificate: %v", name, err)
			}
		}
	})
}
