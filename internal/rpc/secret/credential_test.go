package secret

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

func issue(t *testing.T, secrets string, r Rights) string {
	t.Helper()
	text, err := parse(t, secrets).Issue(r)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func caller(t *testing.T, text string) Caller {
	t.Helper()
	c, err := ParseCaller(text)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The seed is from: openssl kdf -keylen 32 -kdfopt digest:SHA256 -kdfopt key:SECRET -kdfopt
// 'info:replkv credentials v1' HKDF
func TestAuthorityOfCredentialsNeverChanges(t *testing.T) {
	a := parse(t, one).derived[0].credentials
	if seed := hex.EncodeToString(a.key.(ed25519.PrivateKey).Seed()); seed != "4b85e3f260b12340998e33fee584eef6bc8a78375338124481b4f3d3fb5ba988" || a.cert.Subject.String() != "CN=replkv credentials 053d1b367985fdcf" {
		t.Errorf("got the seed %s and the subject %s", seed, a.cert.Subject)
	}
}

func TestCredentialKeepsItsRights(t *testing.T) {
	want := Rights{Name: "a.b_c-1", Expires: time.Date(2099, 1, 2, 3, 4, 5, 0, time.UTC), Read: []string{"", "a b&status=true#"}, Write: []string{"\xff\x00ü,;/"}}
	want.Issued = want.Expires.Add(-time.Hour)
	text := issue(t, one, want)
	for _, saved := range []string{text, "\ufeff# billing\r\n\"" + text + "\"\r\n"} {
		if got := caller(t, saved).Rights; !reflect.DeepEqual(*got, want) {
			t.Errorf("got %#v, want %#v", *got, want)
		}
	}
	if _, err := Parse(one + "," + text); !errors.Is(err, ErrCredential) {
		t.Errorf("as a secret: %v", err)
	}
	flipped := []byte(text)
	flipped[40] = map[bool]byte{true: 'B', false: 'A'}[flipped[40] == 'A']
	for bad, why := range map[string]string{text[:len(text)-9]: "incomplete", string(flipped): "damaged", text + "," + one: "cannot be combined",
		text[:76] + "\n" + text[76:]: "one line", credentialFamily + "2-" + one: "later release", credentialPrefix: "damaged"} {
		if _, err := ParseCaller(bad); !strings.Contains(fmt.Sprint(err), why) || strings.Contains(err.Error(), text[30:50]) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
}

func TestAllow(t *testing.T) {
	r := Rights{Name: "n", Read: []string{"config/"}, Write: []string{"billing/"}}
	for _, c := range []struct {
		kind    kv.AccessKind
		keys    []kv.Range
		allowed bool
	}{
		{kv.AccessRead, []kv.Range{kv.Prefix("config/"), kv.Key("billing/k")}, true},
		{kv.AccessWrite, []kv.Range{kv.Prefix("billing/")}, true},
		{kv.AccessWrite, []kv.Range{kv.Key("billing/k"), kv.Key("config/k")}, false},
		{kv.AccessRead, []kv.Range{kv.Prefix("billing")}, false},
		{kv.AccessRead, []kv.Range{kv.Between("billing/", "config/z")}, false},
		{kv.AccessRead, []kv.Range{kv.From("config/")}, false},
		{kv.AccessRead, []kv.Range{kv.All()}, false},
		{kv.AccessAdmin, nil, false},
		{0, nil, false},
	} {
		if err := r.Allow(kv.Access{Kind: c.kind, Op: "Txn", Ranges: c.keys}); (err == nil) != c.allowed {
			t.Errorf("Allow(%v of %v) = %v, want allowed = %v", c.kind, c.keys, err, c.allowed)
		}
	}
}

func TestHandshakesWithCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := func(secrets string) *tls.Config {
			return parse(t, secrets).Server("a", func(*Rights) error { return nil })
		}
		until := func(d time.Duration) Rights { return Rights{Name: "a", Status: true, Expires: time.Now().Add(d)} }
		both := caller(t, issue(t, one+","+two, until(time.Hour)))
		for _, secrets := range []string{one, one + "," + two, two + "," + one, two} {
			if err := errors.Join(shake(t, both.TLS, server(secrets))); err != nil {
				t.Errorf("a step of the rotation: %v", err)
			}
		}
		if err := errors.Join(shake(t, caller(t, issue(t, one, until(-time.Hour))+"\n"+issue(t, one, until(time.Hour))).TLS, server(one))); err != nil {
			t.Errorf("an expired credential before its successor: %v", err)
		}

		own, _ := both.TLS.GetClientCertificate(&tls.CertificateRequestInfo{})
		impostor := &tls.Config{Certificates: []tls.Certificate{*own}}
		for name, client := range map[string]*tls.Config{"a member": parse(t, one).Member("b"), "an operator": parse(t, one).Operator(), "a credential": both.TLS} {
			if err, _ := shake(t, client, impostor); err == nil {
				t.Errorf("%s accepts a credential as its server", name)
			}
		}
	})
}
