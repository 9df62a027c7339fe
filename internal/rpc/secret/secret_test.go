package secret

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/transport/memnet"
)

const one, two = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"

func parse(t *testing.T, text string) *Authorities {
	t.Helper()
	a, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// The seed is from: openssl kdf -keylen 32 -kdfopt digest:SHA256 -kdfopt key:SECRET -kdfopt
// 'info:replkv authority v1' HKDF
func TestAuthorityNeverChanges(t *testing.T) {
	const seed = "fb53985b83112236928a4288663c87aa2f77e75de76c6b29cbe1b8a8ee9a6e37"
	for _, text := range []string{one, one + "\n", "\ufeff# the secret\r\n" + one + "\t# since May\r\n" + two, `"` + one + `"`, one + ", " + two} {
		if a := parse(t, text).derived[0].members; hex.EncodeToString(a.key.(ed25519.PrivateKey).Seed()) != seed || a.cert.Subject.String() != "CN=replkv secret" {
			t.Errorf("%q: got the key %x and the subject %s", text, a.key, a.cert.Subject)
		}
	}
}

func TestWeakSecretsAreRefused(t *testing.T) {
	for text, want := range map[string]string{" \n": "empty", "# " + one: "empty", one[1:]: "shorter than 32", one + ",hunter2": "secret 2 of 2", one + "é": "ASCII"} {
		if _, err := Parse(text); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), one[1:20]) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// shake returns the errors of both sides of a handshake.
func shake(t *testing.T, client, server *tls.Config) (ofClient, ofServer error) {
	network := memnet.New()
	l, err := network.Listen("server:1")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	left, err := network.Dialer("client")(t.Context(), "server:1")
	if err != nil {
		t.Fatal(err)
	}
	right, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() {
		err := tls.Server(right, server).Handshake()
		right.Close()
		done <- err
	}()
	c := tls.Client(left, client)
	if ofClient = c.Handshake(); ofClient == nil {
		c.Read(make([]byte, 1)) // takes the server's alert
	}
	left.Close()
	return ofClient, <-done
}

func TestHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := parse(t, one)
		member, operator := a.Member("a"), a.Operator()
		for range 3 { // no certificate expires
			for _, server := range []*tls.Config{member, a.Member("1"), a.Member("-..")} {
				if err := errors.Join(shake(t, operator, server)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(50 * 365 * 24 * time.Hour)
		}
		if err, _ := shake(t, parse(t, two).Operator(), member); !errors.Is(err, ErrOtherSecret) {
			t.Errorf("client with another secret: %v", err)
		}
		old := a.Operator()
		old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		for name, client := range map[string]*tls.Config{"another secret": parse(t, two+","+one).Operator(), "no certificate": {InsecureSkipVerify: true}, "TLS 1.2": old} {
			if _, err := shake(t, client, member); err == nil {
				t.Errorf("the member accepts a client with %s", name)
			}
		}
	})
}
