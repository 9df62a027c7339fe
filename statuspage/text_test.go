package statuspage

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

func TestOnlyMisleadingTextIsEscaped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		h := New(db, Options{Keys: true})
		for text, escaped := range map[string]string{
			"5\u00a0kg\u202f!\u3000.":   "",
			"👨🏽\u200d🍳 ❤\ufe0f\u200d🔥":  "",
			"می\u200cروم":               "",
			"\U0001fae9":                "",
			taggedFlags[1]:              "",
			"ad\u200dmin":               `ad\u200dmin`,
			"a\u202eb\u2066c\u200b":     `a\u202eb\u2066c\u200b`,
			"\ufeffa\u0085\u2028\u3164": `\ufeffa\u0085\u2028\u3164`,
			"🏴\U000e0041":               `🏴\udb40\udc41`,
		} {
			for _, value := range []string{text, `{"a":"` + text + `"}`} {
				set(t, db, "k", value)
				wants(t, get(t, h, "/key?key=k"), cmp.Or(escaped, text))
				wants(t, get(t, h, "/keys"), cmp.Or(escaped, text))
				if _, err := db.Delete(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
			}
		}
		set(t, db, "binary", "\x08\x01")
		wants(t, get(t, h, "/key?key=binary"), "08 01")
		set(t, db, "a\u00a0b", "") // it must not look like the key "a b"
		wants(t, get(t, h, "/keys"), `a\u00a0b`)
	})
}

func TestCertificateIsListedIfItExpires(t *testing.T) {
	now := time.Now()
	for _, expires := range []time.Time{{}, now.Add(time.Hour)} {
		text := ""
		for _, l := range limits(&replkv.Status{CertificateExpires: expires}, replkv.Metrics{}, now) {
			if l.Name == "Certificate" {
				text = l.Text
			}
		}
		if (text == "") != expires.IsZero() || (text != "" && !strings.HasPrefix(text, "expires in")) {
			t.Errorf("a certificate that expires at %v is shown as %q", expires, text)
		}
	}
}
