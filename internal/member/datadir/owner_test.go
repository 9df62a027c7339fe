package datadir

import "testing"

func TestTokenFor(t *testing.T) {
	hash := TokenHash("right")
	if got := TokenFor(hash, "right"); got != "right" {
		t.Errorf("a right guess became %q", got)
	}
	d := record{id: "a", token: hash, begun: true}
	if err := d.check(&Config{ID: "a", Token: TokenFor(hash, "wrong")}); err != nil {
		t.Errorf("the substitute: %v", err)
	}
	if err := d.check(&Config{ID: "a", Token: "wrong"}); err == nil {
		t.Error("a wrong token is accepted")
	}
}
