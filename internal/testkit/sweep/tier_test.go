//go:build full

package sweep

import "testing"

func TestTagSelectsFullTier(t *testing.T) {
	if !full() {
		t.Fatal("the build information lacks the tag, so the full tier would skip all heavy tests")
	}
}
