package encrypt_test

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

const (
	oldKey = "0000000000000000000000000000000000000000000000000000000000000001"
	newKey = "0000000000000000000000000000000000000000000000000000000000000002"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func with(t testing.TB, keys ...string) *encrypt.Cipher {
	t.Helper()
	c, err := encrypt.New(strings.Join(keys, ","))
	must(t, err)
	return c
}

func TestNewRefusesWeakKeys(t *testing.T) {
	for _, keys := range []string{"", " \n", "# only a comment", "hunter2", newKey + ",hunter2", "Plain", ",plain", " plain", "plain,", "# new key first\n," + oldKey, newKey + ", ,plain", strings.Repeat("ü", 32)} {
		if _, err := encrypt.New(keys); !errors.Is(err, kv.ErrInvalidConfig) || strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), newKey) {
			t.Errorf("New(%q) returned %v, want an ErrInvalidConfig that reveals no key", keys, err)
		}
	}
}

func TestPrintingShowsNoSecret(t *testing.T) {
	c := with(t, newKey)
	master, err := hkdf.Extract(sha256.New, []byte(newKey), []byte("replkv encrypt v1"))
	must(t, err)
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
		shown := fmt.Sprintf(verb+verb+verb, c, *c, c.Codec(nil))
		for _, secret := range []string{newKey, string(master), hex.EncodeToString(master), strings.Trim(fmt.Sprint(master), "[]")} {
			if strings.Contains(shown, secret) {
				t.Errorf("%s shows %q", verb, shown)
			}
		}
	}
}

func TestWhoReadsWhat(t *testing.T) {
	lookalike := with(t, oldKey).Encrypt([]byte("inner"))
	for _, c := range []struct {
		writer, reader string
		want           error
	}{
		{newKey, newKey, nil},
		{oldKey, "\ufeff" + newKey + "\r\n" + oldKey + " # retired\r\n", nil},
		{newKey + ",plain", "plain," + newKey, nil},
		{"plain," + newKey, newKey + ",plain", nil},
		{"plain", "# off\nplain\n", nil},
		{newKey, "# NEW, , OLD\n" + newKey + " # a;; b", nil},
		{newKey + "= plain", newKey + "=", nil},
		{oldKey, newKey, encrypt.ErrWrongKey},
		{oldKey, "plain," + newKey, encrypt.ErrWrongKey},
	} {
		for _, plain := range [][]byte{{}, []byte("text"), lookalike} {
			got, err := with(t, c.reader).Decrypt(with(t, c.writer).Encrypt(plain))
			if !errors.Is(err, c.want) || err == nil && !bytes.Equal(got, plain) {
				t.Errorf("%q reads %q from %q as %q, %v", c.reader, plain, c.writer, got, err)
			}
		}
	}
	if _, err := with(t, newKey).Decrypt([]byte("text")); !errors.Is(err, encrypt.ErrNotEncrypted) {
		t.Errorf("a plain value: %v", err)
	}
	if got := with(t, "plain", newKey).Encrypt([]byte("text")); string(got) != "text" {
		t.Errorf("plain comes first, but the value is %q", got)
	}
}

func TestEveryChangeIsAnError(t *testing.T) {
	c := with(t, newKey, "plain")
	data := c.Encrypt([]byte("text"))
	if again := c.Encrypt([]byte("text")); len(data) != 4+57 || bytes.Equal(data[13:29], again[13:29]) {
		t.Errorf("the values %x and %x have a wrong length, or the same salt", data, again)
	}
	for i := 4; i < len(data); i++ {
		want := encrypt.ErrChanged
		if 5 <= i && i < 13 { // the key's ID
			want = encrypt.ErrWrongKey
		}
		for bit := range 8 {
			changed := bytes.Clone(data)
			changed[i] ^= 1 << bit
			if _, err := c.Decrypt(changed); !errors.Is(err, want) {
				t.Errorf("bit %d of byte %d: %v", bit, i, err)
			}
		}
		if _, err := c.Decrypt(data[:i]); !errors.Is(err, encrypt.ErrChanged) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
}

func TestGoldenValue(t *testing.T) {
	text, err := os.ReadFile("testdata/version1.golden")
	must(t, err)
	data, err := hex.DecodeString(strings.TrimSpace(string(text)))
	must(t, err)
	if got, err := with(t, newKey).Decrypt(data); string(got) != "hello" {
		t.Errorf(`Decrypt of the golden value = %q, %v, want "hello"`, got, err)
	}
	if fresh := with(t, newKey).Encrypt(nil); !bytes.Equal(fresh[:13], data[:13]) {
		t.Errorf("new values begin with %x", fresh[:13])
	}
}

func FuzzDecrypt(f *testing.F) {
	c := with(f, newKey, oldKey, "plain")
	f.Add(c.Encrypt([]byte("hello")))
	f.Add([]byte("\xffRKE\x01"))
	f.Add([]byte("plain"))
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := c.Decrypt(data)
		if encrypt.IsEncrypted(data) && err == nil && string(got) != "hello" || !encrypt.IsEncrypted(data) && !bytes.Equal(got, data) {
			t.Errorf("%x is read as %x, %v", data, got, err)
		}
		if back, err := c.Decrypt(c.Encrypt(data)); err != nil || !bytes.Equal(back, data) {
			t.Errorf("%x comes back as %x, %v", data, back, err)
		}
	})
}

func BenchmarkCipher(b *testing.B) {
	c := with(b, newKey)
	for _, size := range []int{100, 100_000} {
		plain := make([]byte, size)
		data := c.Encrypt(plain)
		b.Run(fmt.Sprint("Encrypt/", size), func(b *testing.B) {
			for b.Loop() {
				c.Encrypt(plain)
			}
		})
		b.Run(fmt.Sprint("Decrypt/", size), func(b *testing.B) {
			for b.Loop() {
				if _, err := c.Decrypt(data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
