package datadir

import (
	"testing"

	"github.com/replkv/replkv/internal/rpc/secret"
)

func TestTokenFor(t *testing.T) {
	hash := secret.TokenHash("right")
	if got := secret.TokenFor(hash, "right"); got != "right" {
		t.Errorf("a right guess became %q", got)
	}
	d := record{id: "a", token: hash, begun: true}
	if err := d.check(&Config{ID: "a", Token: secret.TokenFor(hash, "wrong")}); err != nil {
		t.Errorf("the substitute: %v", err)
	}
	if err := d.check(&Config{ID: "a", Token: "wrong"}); err == nil {
		t.Error("a wrong token is accepted")
	}
}
