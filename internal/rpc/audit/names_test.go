package audit_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/rpc/audit"
)

// A name is no address, so none of it is a password.
func TestLinesHaveTheWholeNameOfTheUser(t *testing.T) {
	for _, name := range []string{"ann@example.com", "oidc:ann@example.com"} { // the first is the control
		var out strings.Builder
		audit.Write(audit.WithUser(t.Context(), func() string { return name }), slog.New(slog.NewTextHandler(&out, nil)), audit.Admin, "administration requested")
		if !strings.Contains(out.String(), "user="+name) {
			t.Errorf("%s is logged as %s", name, &out)
		}
	}
}
