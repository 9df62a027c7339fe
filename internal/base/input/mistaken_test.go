package input

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

func warningsOf(secrets string) string {
	var out strings.Builder
	WarnOfSecrets(slog.New(slog.NewTextHandler(&out, nil)), secrets)
	return out.String()
}

func TestMistakenSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"xyzzy", "plain"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{"xyzzy", `"xyzzy"`, "/run/secrets/xyzzy", "/a/xyzzy.key", "~/xyzzy", `C:\keys\xyzzy`, "$HOME/xyzzy",
		"${XYZZY}", "${XYZZY:-a}", "${XYZZY}/key", "$XYZZY", "$(XYZZY)", "%XYZZY%", "{{.Values.xyzzy}}", "{env.XYZZY}", "<your-xyzzy>",
		"XYZZY=a1B2", "THE_ENCRYPTION_KEY_OF_XYZZY = a1B2=", "THE_ENCRYPTION_KEY_OF_XYZZY_SHOP=", "op://vault/xyzzy/key", "vault:data/xyzzy#key"} {
		got := warningsOf("plain," + text + "\n")
		if strings.Count(got, "WARN") != 1 || !strings.Contains(got, "2 of 2") || strings.Contains(strings.ToLower(got), "xyzzy") {
			t.Errorf(`warnings for %s = %q, want one that says "2 of 2" and does not reveal the secret`, text, got)
		}
	}
}

func TestRandomSecretsCauseNoWarning(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for i := range 1000 {
		raw := make([]byte, 23+i%44)
		random.Read(raw)
		for _, text := range []string{hex.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw), base64.URLEncoding.EncodeToString(raw), base32.StdEncoding.EncodeToString(raw)} {
			if got := warningsOf(text + "," + text + " " + text); got != "" {
				t.Fatalf("warnings for the random secret %s = %s, want none", text, got)
			}
		}
	}
}
